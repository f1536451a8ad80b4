//! The salts that unknown users get.

use tidelog_protocol::kafka::ResponseBody;
use tidelog_protocol::kafka::messages::SaslAuthenticateRequest;
use tidelog_protocol::security::Secret;
use tidelog_testkit::Scratch;

use super::fixture::{Node, handshake, scram};

#[test]
fn salt_depends_on_the_key_file_and_not_on_the_cluster() {
    let [first, same, other] = ["a", "a", "b"].map(|key| {
        let scratch = Scratch::new();
        std::fs::write(scratch.join("key"), key.repeat(32)).unwrap();
        let node = Node::start(&scratch, "tidelog.scram.decoy.key.file=key");
        let mut client = node.connect("SASL_PLAINTEXT");
        client.call(1, handshake(&scram("unknown", "")));
        let request = SaslAuthenticateRequest { auth_bytes: Secret::new("n,,n=unknown,r=nonce") };
        let Some(ResponseBody::SaslAuthenticate(response)) = client.call(2, request) else { panic!("no response") };
        response.auth_bytes.expose().split(|byte| *byte == b',').nth(1).unwrap().to_vec()
    });
    assert!(first == same && first != other);
}
