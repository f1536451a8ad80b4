//! The stores and keys that keytool, OpenSSL and Bouncy Castle wrote (see `stores/generate`).

use super::{assert_fails, handshake, settings};
use crate::tls::ClientTls;

const PASSWORDS: &str = "keystore.password=secret|key.password=key-secret";

/// Checks that a server and a client with these settings accept each other.
#[track_caller]
fn assert_works(stores: &str) {
    let both = format!("{stores}|client.auth=required");
    assert_eq!(handshake(&both, &both), Ok(Some("User:CN=app".to_owned())), "{stores}");
}

#[test]
fn key_store_may_have_any_format_whatever_its_declared_type() {
    for store in ["chain.jks", "app.jceks", "two-passwords.p12", "ber.p12", "bag-attributes.pem"] {
        assert_works(&format!("keystore.location=^{store}|keystore.type=jceks|{PASSWORDS}|ca.location=^ca.crt"));
    }
}

#[test]
fn ec_key_may_have_any_encoding_and_its_chain_any_order() {
    for key in [
        "no-public.key",
        "explicit.key",
        "compressed.der",
        "traditional-aes.key",
        "traditional-3des.key",
        "md5-des.der",
    ] {
        assert_works(&format!(
            "key.location=^{key}|certificate.location=^reversed.crt|{PASSWORDS}|ca.location=^ca.crt"
        ));
    }
}

#[test]
fn trust_store_needs_no_password_unless_it_is_encrypted() {
    let key = "keystore.location=^bag-attributes.pem";
    for store in ["trust.jks", "trust-unencrypted.p12", "trusted.crt", "chain.jks", "app.jceks"] {
        assert_works(&format!("{key}|truststore.location=^{store}"));
        assert_works(&format!("{key}|truststore.location=^{store}|truststore.password=secret"));
    }
    assert_works(&format!("{key}|truststore.location=^two-passwords.p12|truststore.password=secret"));
    assert_fails(key, "truststore.location=^two-passwords.p12", "check ssl.truststore.password");
    assert_fails(key, "truststore.location=^trust.jks|truststore.password=hunter2", "check ssl.truststore.password");
    assert_fails(key, "truststore.location=^rejected.crt", "has no certificate");
}

#[test]
fn keys_of_each_type_sign_handshakes_and_certificates() {
    for store in ["p384.jks", "p521.jks", "ed25519.jks", "pss.jks"] {
        assert_works(&format!("keystore.location=^{store}|keystore.password=secret|ca.location=^types.crt"));
    }
}

#[test]
fn pem_text_may_have_the_line_ends_and_the_mark_of_windows() {
    let text = include_str!("stores/bag-attributes.pem").replace('\n', "\r\n");
    assert_works(&format!("keystore.key=\u{feff}{text}|ca.location=^ca.crt"));
}

#[test]
fn unusable_key_is_reported_with_its_cause() {
    for (store, expected) in [
        ("chain.jks|keystore.password=hunter2", "check ssl.keystore.password"),
        ("chain.jks|keystore.password=secret", "check ssl.key.password"),
        ("app.jceks|keystore.password=secret|key.password=hunter2", "check ssl.key.password"),
        ("two-passwords.p12|keystore.password=secret", "check ssl.key.password"),
        ("ber.p12|keystore.password=hunter2", "check ssl.keystore.password"),
        ("traditional-aes.key", "set ssl.key.password"),
        ("DSA-2048.jks|keystore.password=secret", "is DSA"),
        ("RSA-1024.jks|keystore.password=secret", "is RSA with 1024 bits"),
    ] {
        assert_fails(&format!("keystore.location=^{store}"), "", expected);
    }
}

#[test]
fn truncated_store_is_an_error() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("store");
    let stores = settings(&format!("keystore.location={}|{PASSWORDS}|ca.location=^ca.crt", file.display())).unwrap();
    for store in [&include_bytes!("stores/app.jceks")[..], include_bytes!("stores/ber.p12")] {
        for length in 0..store.len() {
            std::fs::write(&file, &store[..length]).unwrap();
            assert!(ClientTls::load(&stores).is_err(), "{length} bytes");
        }
    }
}

#[test]
fn sha1_signature_counts_only_if_the_certificate_is_itself_trusted() {
    let key = "keystore.location=^sha1.jks|keystore.password=secret";
    assert_fails(key, "ca.location=^types.crt", "again with SHA-256");
    assert_works(&format!("{key}|truststore.location=^sha1.jks"));
}

#[test]
fn version_1_certificate_is_presented_but_never_trusted() {
    let old = "key.location=^no-public.key|certificate.location=^version-1.crt|ca.location=^ca.crt";
    assert_fails(old, "ca.location=^version-1.crt", "openssl x509 -req");
    let new = "keystore.location=^bag-attributes.pem|ca.location=^ca.crt|client.auth=required";
    assert_fails(new, old, "openssl x509 -req");
    for protocol in ["TLSv1.2", "TLSv1.3"] {
        let mut client = settings(&format!("enabled.protocols={protocol}|ca.location=^ca.crt")).unwrap();
        client.verification = tidelog_tls::Verification::None;
        let server = crate::tls::ServerTls::load("TEST", &settings(old).unwrap()).unwrap();
        assert!(server.test_handshake(&ClientTls::load(&client).unwrap(), "localhost").is_ok(), "{protocol}");
    }
}
