//! Stores that keytool and OpenSSL wrote (see `certificates/generate`), and handshakes in memory.

mod formats;
mod renewal;

use base64::Engine as _;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd};
use tidelog_tls::{TlsSettings, certificate};

use super::endpoint::{ClientTls, ServerTls};
use super::mapping::MappingRules;

/// Parses `ssl.*` settings without that prefix, separated by `|`. An `@` stands for the directory
/// `certificates`, and a `^` for `tests/stores`.
fn settings(text: &str) -> Result<TlsSettings, String> {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/src/tls/certificates/");
    let text = text.replace("=^", "=@../tests/stores/");
    let pairs = text.split('|').filter_map(|pair| pair.split_once('='));
    TlsSettings::parse(
        &pairs.map(|(key, value)| (format!("ssl.{key}"), value.replace('@', directory))).collect(),
        &[""],
    )
}

fn handshake(server: &str, client: &str) -> Result<Option<String>, String> {
    let (server, client) = (ServerTls::load("TEST", &settings(server)?)?, ClientTls::load(&settings(client)?)?);
    server.test_handshake(&client, "localhost").map_err(|error| error.to_string())
}

#[track_caller]
fn assert_fails(server: &str, client: &str, expected: &str) {
    let error = handshake(server, client).expect_err(expected);
    assert!(error.contains(expected) && !error.contains("hunter2"), "expected {expected}: {error}");
}

struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    fn trust(&self) -> String {
        format!("truststore.certificates={}", self.0.pem())
    }

    /// Returns the settings for a new key of localhost. Like a properties file, they have no line breaks.
    fn issue(&self, change: fn(&mut CertificateParams)) -> String {
        let (mut params, key) = (CertificateParams::new(["localhost".into()]).unwrap(), KeyPair::generate().unwrap());
        params.distinguished_name.push(DnType::CommonName, "localhost");
        params.use_authority_key_identifier_extension = true;
        change(&mut params);
        let chain = params.signed_by(&key, &self.0).unwrap().pem();
        format!("keystore.key={}|keystore.certificate.chain={chain}", key.serialize_pem()).replace('\n', " ")
    }
}

#[test]
fn stores_of_keytool_and_openssl_are_read() {
    for (key, trust) in [
        ("keystore.location=@keytool.p12|keystore.password=secret|keystore.type=JKS", "broker.crt"),
        ("keystore.location=@openssl.p12|keystore.password=secret", "openssl-trust.p12"),
        ("keystore.location=@legacy.p12|keystore.password=secret", "broker.crt"),
        ("key.location=@pkcs1.key|certificate.location=@broker.crt", "keytool-trust.p12"),
        ("key.location=@aes.key|certificate.location=@broker.crt|key.password=secret", "openssl.p12"),
        ("key.location=@3des.key|certificate.location=@broker.crt|key.password=secret", "broker.crt"),
    ] {
        let both = format!("{key}|truststore.location=@{trust}|truststore.password=secret|client.auth=required");
        assert_eq!(handshake(&both, &both), Ok(Some("User:CN=broker,O=Test".to_owned())), "{both}");
    }
}

#[test]
fn unusable_store_is_reported_with_the_fix() {
    let ca = Authority::new();
    for (server, expected) in [
        ("", "set ssl.keystore.location"),
        ("keystore.location=@missing", "check the path"),
        ("keystore.location=@subjects.txt", "is not PEM, PKCS12, JKS or JCEKS"),
        ("keystore.location=@trust.jks", "no private key"),
        ("keystore.location=@broker.crt", "no private key"),
        ("keystore.location=@pkcs1.key", "no certificate"),
        ("keystore.location=-----BEGIN hunter2", "holds PEM text"),
        ("keystore.key=-----BEGIN PRIVATE KEY----- hunter2", "no END line"),
        ("keystore.location=@openssl.p12|keystore.password=hunter2", "check ssl.keystore.password"),
        ("key.location=@aes.key", "set ssl.key.password"),
        ("key.location=@aes.key|key.password=hunter2", "check ssl.key.password"),
        ("key.location=@3des.key|key.password=hunter2", "check ssl.key.password"),
        ("keystore.type=PKCS11", "must be one of"),
        ("crl.location=revoked", "does not support"),
        (&format!("key.location=@pkcs1.key|certificate.pem={}", ca.0.pem()), "does not match the private key"),
        (&ca.issue(|it| it.not_after = date_time_ymd(2001, 2, 3)), "expired at 2001-02-03"),
        (&ca.issue(|it| it.not_before = date_time_ymd(3000, 1, 1)), "not valid before 3000"),
        (&(ca.issue(|_| ()) + "|client.auth=required"), "set ssl.truststore.location"),
    ] {
        assert_fails(server, "", expected);
    }
}

#[test]
fn client_verifies_the_issuer_and_the_host_name() {
    let (ca, other) = (Authority::new(), Authority::new());
    let elsewhere =
        ca.issue(|it| it.subject_alt_names = vec![rcgen::SanType::DnsName("elsewhere".try_into().unwrap())]);
    assert_eq!(handshake(&ca.issue(|_| ()), &ca.trust()), Ok(None));
    assert_fails(&elsewhere, &ca.trust(), "is not valid for localhost");
    assert_eq!(handshake(&elsewhere, &(ca.trust() + "|endpoint.identification.algorithm=")), Ok(None));
    assert_fails(&elsewhere, &(other.trust() + "|endpoint.identification.algorithm="), "is not trusted");
}

#[test]
fn common_name_stands_in_for_a_missing_dns_name_unless_the_authority_is_constrained() {
    let ca = Authority::new();
    assert_eq!(handshake(&ca.issue(|it| it.subject_alt_names.clear()), &ca.trust()), Ok(None));
    let other_name = ca.issue(|it| {
        it.subject_alt_names.clear();
        it.distinguished_name.push(DnType::CommonName, "other");
    });
    assert_fails(&other_name, &ca.trust(), "has only a common name");

    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let permitted_subtrees = vec![rcgen::GeneralSubtree::DnsName("example.com".to_owned())];
    params.name_constraints = Some(rcgen::NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
    let limited = Authority(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap());
    assert_fails(&limited.issue(|it| it.subject_alt_names.clear()), &limited.trust(), "has only a common name");
}

#[test]
fn client_presents_the_key_whose_issuer_the_server_trusts() {
    let ca = Authority::new();
    let in_one_file =
        |settings: String| settings.replace("keystore.key=", "").replace("|keystore.certificate.chain=", "");
    let keys = include_str!("stores/bag-attributes.pem").to_owned() + in_one_file(ca.issue(|_| ())).as_str();
    let server = format!("{}|{}|client.auth=required", ca.issue(|_| ()), ca.trust());
    assert_eq!(
        handshake(&server, &format!("keystore.key={keys}|{}", ca.trust())),
        Ok(Some("User:CN=localhost".into()))
    );
}

#[test]
fn server_verifies_client_certificates() {
    let ca = Authority::new();
    let known = format!("{}|{}", ca.issue(|_| ()), ca.trust());
    let stranger = format!("{}|{}", Authority::new().issue(|_| ()), ca.trust());
    let server = |mode: &str| format!("{known}|client.auth={mode}");
    assert_eq!(handshake(&server("none"), &known), Ok(None));
    assert_eq!(handshake(&server("requested"), &ca.trust()), Ok(None));
    assert_eq!(handshake(&server("requested"), &known), Ok(Some("User:CN=localhost".to_owned())));
    assert_fails(&server("requested"), &stranger, "is not trusted");
    let authority = format!("{}|{}", ca.issue(|it| it.is_ca = IsCa::Ca(BasicConstraints::Unconstrained)), ca.trust());
    assert_fails(&server("required"), &authority, "basicConstraints=CA:FALSE");
    assert_fails(&server("required"), &ca.trust(), "sent no certificate");
    assert_fails(&server("required|principal.mapping.rules=RULE:O=.*/x/"), &known, "no rule");
}

#[test]
fn only_listed_versions_and_suites_are_negotiated() {
    let ca = Authority::new();
    let with = |more: &str| format!("{}|{}|{more}", ca.issue(|_| ()), ca.trust());
    let (old, suite) =
        (with("enabled.protocols=TLSv1.2,TLSv1"), with("cipher.suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"));
    assert_eq!(handshake(&old, &suite), Ok(None));
    assert_eq!(handshake(&suite, &with("cipher.suites=RC4-MD5:ECDHE-ECDSA-AES128-GCM-SHA256")), Ok(None));
    assert_fails(&old, &with("enabled.protocols=TLSv1.3"), "overlap");
    assert_fails(&suite, &with("cipher.suites=TLS_AES_256_GCM_SHA384"), "overlap");
    assert_fails(&with("enabled.protocols=TLSv1.1"), "", "must include TLSv1.2");
    assert_fails(&with("cipher.suites=RC4-MD5"), "", "must include one of");
}

#[test]
fn subject_is_printed_as_in_java() {
    for line in include_str!("../certificates/subjects.txt").lines() {
        let (encoded, expected) = line.split_once(' ').unwrap();
        let subject = certificate::subject(&base64::engine::general_purpose::STANDARD.decode(encoded).unwrap());
        assert_eq!(format!("[{}]", subject.unwrap()), expected);
    }
}

#[test]
fn first_matching_rule_gives_the_name() {
    for (rules, expected) in [
        ("DEFAULT", Some("CN=Äp/p,OU=Shop")),
        ("RULE:^CN=(.*?),OU=Web$/web/, RULE:^CN=(.*?),OU=(.*)$/$1@$2/L ,DEFAULT", Some("äp/p@shop")),
        (r"RULE:CN=(?<a>.*)\/.*/${a}\/\$/U", Some("ÄP/$")),
        ("RULE:^.*OU=(.*)$/$10$2/", Some("Shop0$2")),
        (r"RULE:^.*OU=([\w-.]+)$/$1/", Some("Shop")),
        (r"RULE:^CN=(\w+).*$/$1/", Some("Äp")),
        (r"RULE:(?U)^CN=(\w+).*$/$1/", Some("Äp")),
        ("RULE:.*/x/", Some("xx")),
        ("RULE:OU=Shop/x/", None),
    ] {
        assert_eq!(MappingRules::parse(rules).expect(rules).apply("CN=Äp/p,OU=Shop").as_deref(), expected, "{rules}");
    }
    for rules in ["default", "RULE:a/b", "RULE:(/b/", "RULE:a/$/", "RULE:a/b/X"] {
        assert!(MappingRules::parse(rules).is_err(), "{rules}");
    }
}

#[test]
fn listed_certificate_that_is_no_authority_is_trusted_only_as_itself() {
    let ca = Authority::new();
    for is_ca in [IsCa::ExplicitNoCa, IsCa::NoCa] {
        let (mut params, key) = (CertificateParams::new(["localhost".into()]).unwrap(), KeyPair::generate().unwrap());
        params.is_ca = is_ca;
        params.distinguished_name.push(DnType::CommonName, "listed");
        let key_text = key.serialize_pem();
        let listed = Authority(CertifiedIssuer::self_signed(params, key).unwrap());
        let own = format!("keystore.key={key_text}|keystore.certificate.chain={}", listed.0.pem());
        for trust in [listed.trust(), listed.trust() + ca.0.pem().as_str()] {
            let [own, issued] = [&own, &listed.issue(|_| {})].map(|key| format!("{key}|{trust}|client.auth=required"));
            assert_eq!(handshake(&own, &own), Ok(Some("User:CN=listed".to_owned())));
            assert!(handshake(&own, &issued).is_err() && handshake(&issued, &own).is_err());
        }
    }
}
