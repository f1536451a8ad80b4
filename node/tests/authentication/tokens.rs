//! OAUTHBEARER with keys from a file and from an identity provider.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use ring::hmac;
use ring::signature::{Ed25519KeyPair, KeyPair, RSA_PKCS1_SHA256, RsaKeyPair, RsaPublicKeyComponents};
use rustls::pki_types::PrivatePkcs1KeyDer;
use rustls::pki_types::pem::PemObject;
use serde_json::{Value, json};
use tidelog_testkit::{Scratch, accept, wait_until};

use super::fixture::{AUTHENTICATION_FAILED, Node, bearer};

fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

fn key(seed: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
}

fn key_set() -> String {
    let signing = json!({"kty": "OKP", "crv": "Ed25519", "kid": "a", "x": encode(key(1).public_key())});
    json!({"keys": [{"kty": "future"}, {"kty": "oct", "kid": "a", "k": encode("shared")}, signing]}).to_string()
}

/// Returns the header and the claims of a valid token, with `changes` to the claims.
fn unsigned(algorithm: &str, key_id: &str, changes: &Value) -> String {
    let expires = jsonwebtoken::get_current_timestamp() + 3600;
    let mut claims = json!({"iss": "idp", "aud": ["other", "kafka"], "sub": "alice", "exp": expires});
    claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    format!("{}.{}", encode(json!({"alg": algorithm, "kid": key_id}).to_string()), encode(claims.to_string()))
}

fn token(seed: u8, key_id: &str, changes: Value) -> String {
    let text = unsigned("EdDSA", key_id, &changes);
    format!("{text}.{}", encode(key(seed).sign(text.as_bytes())))
}

fn start(scratch: &Scratch, url: &str) -> Node {
    let settings = format!(
        "listener.name.sasl_plaintext.sasl.enabled.mechanisms=OAUTHBEARER
         sasl.oauthbearer.jwks.endpoint.url={url}
         sasl.oauthbearer.expected.issuer=idp
         sasl.oauthbearer.expected.audience=kafka"
    );
    Node::start(scratch, &settings)
}

fn log_in(node: &Node, token: &str) -> Result<i64, i16> {
    node.connect("SASL_PLAINTEXT").log_in(&bearer(token))
}

#[test]
fn token_needs_an_asymmetric_signature_and_all_required_claims() {
    let scratch = Scratch::new();
    std::fs::write(scratch.join("keys.json"), key_set()).unwrap();
    let mut node = start(&scratch, &format!("file:{}", scratch.join("keys.json").display()));
    assert!(matches!(log_in(&node, &token(1, "a", json!({}))), Ok(1..=3_600_000)));
    assert!(log_in(&node, &token(1, "a", json!({"exp": u64::MAX, "groups": "g".repeat(100_000)}))).is_ok());
    let symmetric = unsigned("HS256", "a", &json!({}));
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, b"shared"), symmetric.as_bytes());
    for (token, reason) in [
        (format!("{symmetric}.{}", encode(signature)), "is not a JWT with"),
        (unsigned("none", "a", &json!({})) + ".", "is not a JWT with"),
        (token(2, "a", json!({})), "signature is wrong"),
        (token(1, "b", json!({})), "signing key is not among"),
        (token(1, "a", json!({"exp": 1})), "has expired"),
        (token(1, "a", json!({"nbf": u64::MAX})), "not valid yet"),
        (token(1, "a", json!({"iss": "other"})), "issuer is not"),
        (token(1, "a", json!({"aud": "other"})), "audience is not"),
        (token(1, "a", json!({"exp": null})), r#"no valid \"exp"#),
        (token(1, "a", json!({"iss": null})), r#"no valid \"iss"#),
        (token(1, "a", json!({"aud": null})), r#"no valid \"aud"#),
        (token(1, "a", json!({"sub": "admin"})), "must log in with its password"),
        (token(1, "a", json!({"sub": ""})), "claim with a user name"),
    ] {
        assert_eq!(log_in(&node, &token), Err(AUTHENTICATION_FAILED), "{reason}");
        node.expect_log(reason);
    }
}

#[test]
fn key_set_may_be_redirected_and_have_signed_numbers_and_the_expected_claims_are_optional() {
    let key =
        PrivatePkcs1KeyDer::from_pem_slice(include_bytes!("../../service/src/tls/certificates/pkcs1.key")).unwrap();
    let key = RsaKeyPair::from_der(key.secret_pkcs1_der()).unwrap();
    let public = RsaPublicKeyComponents::<Vec<u8>>::from(key.public());
    let modulus = BASE64_STANDARD.encode([&[0], &public.n[..]].concat());
    let encryption = json!({"kty": "RSA", "kid": "a", "use": "enc", "alg": "RSA-OAEP", "n": "AQAB", "e": "AQAB"});
    let keys = json!({"keys": [encryption, {"kty": "RSA", "kid": "a", "n": modulus, "e": "AQAB", "x5c": []}]});
    let provider = TcpListener::bind("127.0.0.1:0").unwrap();
    let settings = format!(
        "listener.name.sasl_plaintext.sasl.enabled.mechanisms=OAUTHBEARER\nsasl.kerberos.service.name=kafka
         sasl.oauthbearer.allow.unverified.issuer=true
         sasl.oauthbearer.jwks.endpoint.url=http://{}/old",
        provider.local_addr().unwrap()
    );
    let provider = std::thread::spawn(move || {
        for (path, status) in [("/old", "301 \r\nLocation: /new"), ("/new", "200 ")] {
            let mut stream = accept(&provider);
            let head: Vec<_> =
                BufReader::new(&stream).lines().map(Result::unwrap).take_while(|it| !it.is_empty()).collect();
            assert!(head[0].contains(path), "{head:?}");
            let _ = write!(stream, "HTTP/1.1 {status}\r\nConnection: close\r\n\r\n{keys}");
        }
    });
    let scratch = Scratch::new();
    let mut node = Node::start(&scratch, &settings);
    node.expect_log("fetched the signing keys");
    provider.join().unwrap();
    let token = |claims: Value| {
        let text = unsigned("RS256", "a", &claims);
        let mut signature = vec![0; public.n.len()];
        key.sign(&RSA_PKCS1_SHA256, &ring::rand::SystemRandom::new(), text.as_bytes(), &mut signature).unwrap();
        format!("{text}.{}", encode(signature))
    };
    assert!(log_in(&node, &token(json!({"aud": null, "iss": "any"}))).is_ok());
    assert_eq!(log_in(&node, &token(json!({"aud": "another service"}))), Err(AUTHENTICATION_FAILED));
}

#[test]
fn node_starts_while_the_provider_is_down_and_keeps_the_keys_that_it_fetches_later() {
    let provider = TcpListener::bind("127.0.0.1:0").unwrap();
    let scratch = Scratch::new();
    let url = format!("http://{}/keys", provider.local_addr().unwrap());
    let provider = std::thread::spawn(move || {
        for status in [503, 200] {
            let mut stream = accept(&provider);
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            // The node does not read the body of an error.
            let _ = write!(stream, "HTTP/1.1 {status} \r\nConnection: close\r\n\r\n{}", key_set());
        }
    });
    let mut node = start(&scratch, &url);
    node.expect_log("status 503");
    wait_until(|| log_in(&node, &token(1, "a", json!({}))).is_ok());
    provider.join().unwrap();
    assert_eq!(log_in(&node, &token(1, "b", json!({}))), Err(AUTHENTICATION_FAILED));
    assert!(log_in(&node, &token(1, "a", json!({}))).is_ok());
}

#[test]
fn audience_is_unverified_only_if_that_is_allowed_and_none_is_expected() {
    for (setting, is_accepted) in [
        ("allow.unverified.audience=true", true),
        ("allow.unverified.audience=false", false),
        ("allow.unverified.audience=true\nsasl.oauthbearer.expected.audience=another", false),
    ] {
        let scratch = Scratch::new();
        std::fs::write(scratch.join("keys.json"), key_set()).unwrap();
        let settings = format!(
            "listener.name.sasl_plaintext.sasl.enabled.mechanisms=OAUTHBEARER
             sasl.oauthbearer.jwks.endpoint.url=file:{}
             sasl.oauthbearer.expected.issuer=idp
             sasl.oauthbearer.{setting}",
            scratch.join("keys.json").display()
        );
        let node = Node::start(&scratch, &settings);
        assert_eq!(log_in(&node, &token(1, "a", json!({}))).is_ok(), is_accepted, "{setting}");
    }
}
