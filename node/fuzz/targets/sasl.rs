//! SASL messages, on the server and on the client. A server without users never accepts a login.
#![no_main]

use bytes::Bytes;
use tidelog_protocol::kafka::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use tidelog_protocol::kafka::{RequestBody, RequestHeader, encode_request};
use tidelog_protocol::security::{ScramMechanism, Secret};
use tidelog_protocol::time::Now;
use tidelog_sasl::{
    ClientExchange, Credentials, Mechanism, Nonces, Outcome, ServerConfig, ServerSession, Step, Users, Verdict,
};

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let [mode, mechanism, rest @ ..] = data else { return };
    let mechanism = Mechanism::ALL[usize::from(*mechanism) % Mechanism::ALL.len()];
    let messages = rest.split(|byte| *byte == b'\n').take(12);
    match mode % 5 {
        0 => server([], messages.map(Bytes::copy_from_slice)),
        1 => server([handshake(mechanism, 0)], messages.map(Bytes::copy_from_slice)),
        2 => server([handshake(mechanism, 1)], messages.map(authenticate)),
        3 => server([handshake(mechanism, 1), authenticate(b"n,,n=a,r=b")], messages.map(authenticate)),
        _ => client(messages),
    }
});

fn server(start: impl IntoIterator<Item = Bytes>, frames: impl Iterator<Item = Bytes>) {
    let config = ServerConfig { mechanisms: Mechanism::ALL.to_vec(), ..ServerConfig::default() };
    let mut session = ServerSession::new(config.into(), Nonces::new(Secret::new("seed")));
    let (users, now, mut failed) = (Users::new(Secret::new("key")), Now::default(), false);
    for frame in start.into_iter().chain(frames) {
        let step = match session.receive(frame, &users, now) {
            Step::CheckPassword(check) => session.resume(check.run(), &users, now),
            Step::VerifyToken(_) => session.resume(Verdict::rejected("unknown token"), &users, now),
            step => step,
        };
        let Step::Reply(reply) = step else { panic!("a frame reached the broker") };
        assert!(reply.placeholder.is_none() && reply.encode().concat().len() < 32 * 1024);
        match reply.outcome {
            Outcome::Failed(_) => failed = true,
            outcome => assert!(outcome == Outcome::Continue && !failed, "{outcome:?}"),
        }
    }
}

fn client<'a>(messages: impl Iterator<Item = &'a [u8]>) {
    let (mechanism, user, password) = (ScramMechanism::Sha256, "a".to_owned(), Secret::new("b"));
    let (mut exchange, _) = ClientExchange::start(&Credentials::Scram { mechanism, user, password }, b"");
    for message in messages {
        assert_ne!(exchange.receive(message), Ok(None), "the client accepted a server that lacks the verifier");
    }
}

fn handshake(mechanism: Mechanism, version: i16) -> Bytes {
    let request = SaslHandshakeRequest { mechanism: mechanism.name().to_owned() };
    frame(version, &request.into())
}

fn authenticate(message: &[u8]) -> Bytes {
    let request = SaslAuthenticateRequest { auth_bytes: Secret::new(message) };
    frame(1, &request.into())
}

fn frame(api_version: i16, body: &RequestBody) -> Bytes {
    let header = RequestHeader { api_key: body.api_key(), api_version, correlation_id: 0, client_id: None };
    Bytes::from(encode_request(&header, body).concat()).slice(4..)
}
