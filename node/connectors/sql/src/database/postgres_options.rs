//! The properties of Postgres's JDBC driver.

use std::time::Duration;

use tidelog_postgres_client::{ChannelBinding, Options, ServerType};

use super::url::{Address, Properties};
use super::{CONNECT_TIMEOUT, SOCKET_TIMEOUT};

/// Properties that only tune the Java driver.
const IGNORED: &str = "stringtype reWriteBatchedInserts prepareThreshold preparedStatementCacheQueries \
    preparedStatementCacheSizeMiB defaultRowFetchSize tcpKeepAlive tcpNoDelay binaryTransfer loggerLevel loggerFile \
    autosave cleanupSavepoints preferQueryMode assumeMinServerVersion charSet characterEncoding useUnicode \
    cancelSignalTimeout adaptiveFetch receiveBufferSize sendBufferSize loadBalanceHosts hostRecheckSeconds \
    adaptiveFetchMinimum adaptiveFetchMaximum maxResultBuffer maxSendBufferSize binaryTransferEnable \
    binaryTransferDisable databaseMetadataCacheFields databaseMetadataCacheFieldsMiB disableColumnSanitiser \
    logUnclosedConnections logServerErrorDetail unknownLength escapeSyntaxCallMode readOnlyMode protocolVersion \
    sslResponseTimeout allowEncodingChanges quoteReturningIdentifiers groupStartupParameters loglevel";
const NON_VALIDATING: &str = "org.postgresql.ssl.NonValidatingFactory";

pub(super) fn parse(address: Address, properties: &mut Properties) -> Result<Options, String> {
    properties.ignore(IGNORED);
    // URLs are often copied from MySQL with these properties, which Postgres's driver ignores.
    properties.ignore("autoReconnect serverTimezone rewriteBatchedStatements allowMultiQueries");
    properties.ignore("allowPublicKeyRetrieval zeroDateTimeBehavior useLegacyDatetimeCode useTimezone");
    properties.one_of("useSSL", &["false"])?;
    let server_type = properties.choice("targetServerType", ServerType::NAMES)?.unwrap_or_default();
    properties.one_of("gssEncMode", &["disable", "allow", "prefer"])?;
    let channel_binding = properties.choice("channelBinding", ChannelBinding::NAMES)?.unwrap_or_default();
    let factories = [NON_VALIDATING, "org.postgresql.ssl.LibPQFactory"];
    let default_mode = match (properties.parse("ssl")?, properties.one_of("sslfactory", &factories)?) {
        (Some(true), Some(NON_VALIDATING)) => "require",
        (Some(true), _) => "verify-full",
        _ => "prefer",
    };
    let ssl_mode = properties.take("sslmode").or(properties.take("sslMode")).unwrap_or_else(|| default_mode.to_owned());
    let user = properties.take("user").ok_or("has no user: set connection.user")?;
    let application = properties.take("ApplicationName").unwrap_or_else(|| "tidelog".to_owned());
    let mut parameters = vec![("application_name".to_owned(), application)];
    for (name, value) in [("TimeZone", "UTC"), ("DateStyle", "ISO")] {
        parameters.push((name.to_owned(), value.to_owned()));
    }
    for (property, name) in [("currentSchema", "search_path"), ("options", "options")] {
        parameters.extend(properties.take(property).map(|value| (name.to_owned(), value)));
    }
    if properties.parse("readOnly")? == Some(true) {
        parameters.push(("default_transaction_read_only".to_owned(), "on".to_owned()));
    }
    let mut servers = address.servers.into_iter();
    let (host, port) = servers.next().ok_or("names no server")?;
    let mut seconds = |name| properties.timeout(name, Duration::from_secs(1));
    Ok(Options {
        connect_timeout: seconds("connectTimeout")?.or(seconds("loginTimeout")?).unwrap_or(CONNECT_TIMEOUT),
        timeout: seconds("socketTimeout")?.unwrap_or(SOCKET_TIMEOUT),
        host,
        port,
        other_servers: servers.collect(),
        server_type,
        channel_binding,
        database: address.database.unwrap_or_else(|| user.clone()),
        user,
        password: properties.take("password"),
        ssl_mode: ssl_mode.parse().map_err(|error| format!("invalid sslmode {ssl_mode:?}: {error}"))?,
        ssl_root_cert: properties.take("sslrootcert"),
        ssl_cert: properties.take("sslcert"),
        ssl_key: properties.take("sslkey"),
        ssl_password: properties.take("sslpassword"),
        parameters,
    })
}
