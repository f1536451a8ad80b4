use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair};
use serde_json::json;
use tidelog_testkit::accept;

use super::fixture::Node;

/// Returns a key set, and a token for alice that it verifies.
fn issue() -> (String, String) {
    let random = SystemRandom::new();
    let document = EcdsaKeyPair::generate_pkcs8(&ES256, &random).expect("a key");
    let key = EcdsaKeyPair::from_pkcs8(&ES256, document.as_ref(), &random).expect("a key");
    let (x, y) = key.public_key().as_ref()[1..].split_at(32);
    let public = json!({"kty": "EC", "crv": "P-256", "kid": "k", "x": BASE64.encode(x), "y": BASE64.encode(y)});
    let claims = json!({"iss": "issuer", "aud": "kafka", "sub": "alice", "exp": 9_000_000_000_u64});
    let signed = [json!({"alg": "ES256", "kid": "k"}), claims].map(|it| BASE64.encode(it.to_string())).join(".");
    let signature = BASE64.encode(key.sign(&random, signed.as_bytes()).expect("a signature"));
    (json!({"keys": [public]}).to_string(), format!("{signed}.{signature}"))
}

/// Serves one token request.
fn respond(listener: &TcpListener, token: &str) {
    const BODY: &[u8] = b"grant_type=client_credentials&scope=a%20b";
    let (mut stream, mut head) = (BufReader::new(accept(listener)), String::new());
    while stream.read_line(&mut head).expect("text") > 2 {}
    let mut body = [0; BODY.len()];
    stream.read_exact(&mut body).expect("a body");
    let (code, body) = match body == BODY && head.contains(&BASE64_STANDARD.encode("app:app-secret")) {
        true => (200, json!({"access_token": token, "expires_in": 3_600}).to_string()),
        false => (401, json!({"error": "invalid_client"}).to_string()),
    };
    write!(stream.get_mut(), "HTTP/1.0 {code} \r\nContent-Length: {}\r\n\r\n{body}", body.len()).expect("it reads");
}

#[test]
fn token_comes_from_a_file_or_once_from_an_endpoint() {
    let (node, (keys, token)) = (Node::new(), issue());
    node.write("keys", &keys);
    node.write("token", &format!("{token}\n"));
    node.write("foreign", &issue().1);
    let settings = format!(
        "super.users=User:alice\nsasl.enabled.mechanisms=OAUTHBEARER,PLAIN\nsasl.oauthbearer.expected.issuer=issuer\n\
         sasl.oauthbearer.expected.audience=kafka\nsasl.oauthbearer.jwks.endpoint.url=file://{}",
        node.scratch.join("keys").display()
    );
    let node = node.start(&settings, "");
    let configure = |url: &str, options: &str| {
        let login = format!("sasl.mechanism=OAUTHBEARER\nsasl.jaas.config=OAuthBearerLoginModule required {options};");
        node.write("client", &format!("{}{login}\nsasl.oauthbearer.token.endpoint.url={url}", node.login("")));
    };
    configure("file:token", "");
    node.ok("client", "produce t", "one\n");
    configure("file:foreign", "");
    node.fails("client", "topic list", "invalid_token");

    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}/token", listener.local_addr().expect("an address"));
    let endpoint = std::thread::spawn(move || (0..2).for_each(|_| respond(&listener, &token)));
    configure(&url, r#"clientId="app" clientSecret="app-secret" scope="a b" extension_pool="1""#);
    assert_eq!(node.ok("client", "consume t --from-beginning --exit-at-end", ""), "one\n");
    configure(&url, r#"clientId="app" clientSecret="wrong-secret" scope="a b""#);
    node.fails("client", "topic list", "HTTP 401 (invalid_client)");
    endpoint.join().expect("the endpoint ran");
}
