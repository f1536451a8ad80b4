//! The properties of MySQL's and MariaDB's JDBC drivers.

use std::path::PathBuf;
use std::time::Duration;

use mysql::consts::CapabilityFlags;
use mysql::{ClientIdentity, Opts, OptsBuilder, SslOpts};

use super::url::{Address, Properties};
use super::{CONNECT_TIMEOUT, SOCKET_TIMEOUT};

/// Properties that only tune the Java drivers. The session's time zone and character set are fixed.
const IGNORED: &str = "useUnicode characterEncoding characterSetResults connectionCollation autoReconnect \
    maxReconnects failOverReadOnly rewriteBatchedStatements useServerPrepStmts cachePrepStmts prepStmtCacheSize \
    prepStmtCacheSqlLimit useCursorFetch defaultFetchSize useCompression useBulkStmts tcpKeepAlive tcpNoDelay \
    allowMultiQueries nullCatalogMeansCurrent nullDatabaseMeansCurrent useInformationSchema permitMysqlScheme \
    useTimezone useLegacyDatetimeCode useJDBCCompliantTimezoneShift tinyInt1isBit \
    yearIsDateType enabledTLSProtocols tlsVersions enabledSslProtocolSuites autoReconnectForPools initialTimeout \
    secondsBeforeRetryMaster secondsBeforeRetrySource queriesBeforeRetryMaster queriesBeforeRetrySource retriesAllDown \
    loadBalanceStrategy ha.loadBalanceStrategy useLocalSessionState useLocalTransactionState cacheResultSetMetadata \
    cacheServerConfiguration cacheCallableStmts elideSetAutoCommits maintainTimeStats alwaysSendSetIsolation \
    useConfigs useAffectedRows jdbcCompliantTruncation sendFractionalSeconds preserveInstants \
    forceConnectionTimeZoneToSession transformedBitIsBoolean useOldAliasMetadataBehavior noAccessToProcedureBodies \
    nullNamePatternMatchesAll allowLoadLocalInfile allowLocalInfile allowUrlInLocalInfile autoDeserialize \
    createDatabaseIfNotExist interactiveClient connectionAttributes netTimeoutForStreamingResults maxAllowedPacket \
    useBatchMultiSend useBulkStmtsForInserts usePipelineAuth disableMariaDbDriver profileSQL logger logSlowQueries \
    dumpQueriesOnException charset";
/// Without strict mode the server would cut values that do not fit, and it would replace a key of 0 with a new one. A
/// source stops reading its result while the brokers are unavailable. The server's defaults could also cut every result
/// short, and make MariaDB store an empty string as null.
const SESSION: &str = "SET NAMES utf8mb4, time_zone = '+00:00', autocommit = 1, net_write_timeout = 3600, \
    sql_select_limit = 18446744073709551615, sql_mode = CONCAT_WS(',', \
    NULLIF(REPLACE(@@sql_mode, 'EMPTY_STRING_IS_NULL', 'STRICT_ALL_TABLES'), ''), \
    'STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO')";

pub(crate) struct Options {
    /// The options for each of the servers.
    pub(super) driver: Opts,
    pub(super) servers: Vec<(String, u16)>,
    /// The server's time zone, as the URL states it.
    pub(super) stated_zone: Option<String>,
    /// Whether to connect without TLS if the server does not offer it.
    pub(super) is_tls_optional: bool,
    pub(super) reads_zero_dates_as_null: bool,
}

impl Options {
    pub(super) fn parse(address: Address, properties: &mut Properties) -> Result<Self, String> {
        properties.ignore(IGNORED);
        properties.one_of("allowPublicKeyRetrieval", &["true"])?;
        let zero_dates =
            properties.one_of("zeroDateTimeBehavior", &["exception", "convertToNull", "convert_to_null"])?;
        let mode = tls_mode(properties)?;
        let tls = tls_options(mode, properties)?;
        let variables = properties.take("sessionVariables").map(|variables| format!("SET {variables}"));
        let mut millis = |name| properties.timeout(name, Duration::from_millis(1));
        let timeout = millis("socketTimeout")?.or(Some(SOCKET_TIMEOUT));
        let driver = OptsBuilder::new()
            .tcp_connect_timeout(millis("connectTimeout")?.or(Some(CONNECT_TIMEOUT)))
            .read_timeout(timeout)
            .write_timeout(timeout)
            .prefer_socket(false)
            .db_name(address.database)
            .user(properties.take("user"))
            .pass(properties.take("password"))
            .server_key_path(properties.take("serverRSAPublicKeyFile").map(PathBuf::from))
            .ssl_opts((!mode.starts_with("disable")).then_some(tls))
            .additional_capabilities(CapabilityFlags::CLIENT_FOUND_ROWS)
            .init(variables.into_iter().chain([SESSION.to_owned()]).collect());
        Ok(Self {
            driver: driver.into(),
            servers: address.servers,
            stated_zone: properties.take("connectionTimeZone").or(properties.take("serverTimezone")),
            is_tls_optional: mode == "preferred",
            reads_zero_dates_as_null: zero_dates.is_some_and(|behavior| behavior != "exception"),
        })
    }
}

/// Returns `sslMode` in the spelling of either driver, or the mode that their older properties select.
fn tls_mode(properties: &mut Properties) -> Result<&'static str, String> {
    let is_enabled = properties.parse("useSSL")?.or(properties.parse("useSsl")?);
    let is_required = properties.parse("requireSSL")? == Some(true) || is_enabled == Some(true);
    let is_trusted = properties.parse::<bool>("trustServerCertificate")?;
    let older = match properties.parse("verifyServerCertificate")?.or(is_trusted.map(|is_trusted| !is_trusted)) {
        _ if is_enabled == Some(false) => "disabled",
        Some(true) => "verify-ca",
        Some(false) if is_required => "required",
        // MariaDB's driver verifies here and MySQL's does not. A failure is safer than a check that is skipped.
        None if is_required => "verify-full",
        _ => "preferred",
    };
    let mysql = ["disabled", "preferred", "required", "verify_ca", "verify_identity"];
    let mariadb = ["disable", "trust", "verify-ca", "verify-full"];
    Ok(properties.one_of("sslMode", &[&mysql[..], &mariadb].concat())?.unwrap_or(older))
}

fn tls_options(mode: &str, properties: &mut Properties) -> Result<SslOpts, String> {
    let stores = ["trustCertificateKeyStoreUrl", "clientCertificateKeyStoreUrl", "trustStore", "keyStore"];
    if let Some(name) = stores.into_iter().find(|name| properties.take(name).is_some()) {
        return Err(format!("{name} is not supported: give PEM files as serverSslCert, sslCert and sslKey"));
    }
    let [authority, certificate, key] =
        ["serverSslCert", "sslCert", "sslKey"].map(|name| properties.take(name).map(PathBuf::from));
    if certificate.is_some() != key.is_some() {
        return Err("sslCert and sslKey must be set together".to_owned());
    }
    Ok(SslOpts::default()
        .with_root_cert_path(authority)
        .with_client_identity(certificate.zip(key).map(|(certificate, key)| ClientIdentity::new(certificate, key)))
        .with_danger_accept_invalid_certs(!mode.starts_with("verify"))
        .with_danger_skip_domain_validation(mode.ends_with("ca")))
}
