//! Runs clients against a server session.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use tidelog_protocol::kafka::messages::{
    ApiVersionsRequest, MetadataRequest, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
};
use tidelog_protocol::kafka::{
    ApiKey, ErrorCode, RequestBody, RequestHeader, ResponseBody, SUPPORTED, decode_request, encode_request,
};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::security::{ScramMechanism, Secret};
use tidelog_protocol::time::{Duration, Now, Timestamp};
use tidelog_sasl::{
    ClientExchange, Credentials, FailureKind, Mechanism, Nonces, Outcome, Reply, ServerConfig, ServerSession, Step,
    Users, Verdict, credential,
};

/// A name that SCRAM must escape.
const USER: &str = "a=2C,ü";
const PASSWORD: &str = "pencil";
const SCRAM: Mechanism = Mechanism::Scram(ScramMechanism::Sha256);

#[derive(Clone)]
struct Server {
    session: ServerSession,
    users: Users,
    now: Now,
}

impl Server {
    fn new() -> Self {
        let mut config = ServerConfig {
            mechanisms: Mechanism::ALL.to_vec(),
            max_reauth: Some(Duration::from_secs(60)),
            ..Default::default()
        };
        config.plain_users.insert("static".into(), Secret::new(PASSWORD));
        let verifier = |&mechanism| (mechanism, credential(mechanism, &Secret::new(PASSWORD), &[b'a'; 25], 4100));
        let mut users = Users::new(Secret::new("key"));
        users.set_stored(Arc::new([(USER.to_owned(), ScramMechanism::ALL.iter().map(verifier).collect())].into()));
        Self {
            session: ServerSession::new(config.into(), Nonces::new(Secret::new("seed"))),
            users,
            now: Now::default(),
        }
    }

    fn call(&mut self, frame: Bytes) -> Reply {
        let mut step = self.session.receive(frame, &self.users, self.now);
        loop {
            let verdict = match step {
                Step::Reply(reply) => return *reply,
                Step::CheckPassword(check) => check.run(),
                Step::VerifyToken(token) if token == Secret::new(PASSWORD) => {
                    Verdict::valid_token(USER, Timestamp(900))
                }
                Step::VerifyToken(_) => Verdict::rejected("unknown token"),
                other => panic!("the frame reached the broker: {other:?}"),
            };
            step = self.session.resume(verdict, &self.users, self.now);
        }
    }

    /// Runs a login up to the client's last message, and returns that message.
    fn prepare(&mut self, mechanism: Mechanism, user: &str, password: &str) -> Secret {
        assert_eq!(self.call(handshake(mechanism, 1)).outcome, Outcome::Continue);
        let (mut client, first) = client(mechanism, user, password);
        if !matches!(mechanism, Mechanism::Scram(_)) {
            return first;
        }
        client.receive(body(&self.call(authenticate(first))).auth_bytes.expose()).unwrap().unwrap()
    }

    fn log_in(&mut self, mechanism: Mechanism, user: &str, password: &str) -> Reply {
        let last = self.prepare(mechanism, user, password);
        self.call(authenticate(last))
    }

    fn serves(&self) -> bool {
        let request = frame(1, MetadataRequest::default().into());
        matches!(self.session.clone().receive(request, &self.users, self.now), Step::Request(_))
    }
}

fn client(mechanism: Mechanism, user: &str, password: &str) -> (ClientExchange, Secret) {
    let (user, password) = (user.to_owned(), Secret::new(password));
    let credentials = match mechanism {
        Mechanism::Plain => Credentials::Plain { user, password },
        Mechanism::Scram(mechanism) => Credentials::Scram { mechanism, user, password },
        _ => Credentials::OAuthBearer { token: password, extensions: [("a".into(), "b".into())].into() },
    };
    ClientExchange::start(&credentials, b"nonce")
}

fn frame(api_version: i16, body: RequestBody) -> Bytes {
    let header = RequestHeader { api_key: body.api_key(), api_version, correlation_id: 5, client_id: None };
    Bytes::from(encode_request(&header, &body).concat()).slice(4..)
}

fn handshake(mechanism: Mechanism, version: i16) -> Bytes {
    let request = SaslHandshakeRequest { mechanism: mechanism.name().into() };
    frame(version, request.into())
}

fn authenticate(message: Secret) -> Bytes {
    let request = SaslAuthenticateRequest { auth_bytes: message };
    frame(2, request.into())
}

fn body(reply: &Reply) -> &SaslAuthenticateResponse {
    let ResponseBody::SaslAuthenticate(body) = &reply.response.as_ref().unwrap().body else { panic!("{reply:?}") };
    body
}

fn failure(reply: &Reply) -> Option<FailureKind> {
    if let Outcome::Failed(failure) = &reply.outcome { Some(failure.kind) } else { None }
}

#[test]
fn login_lasts_until_the_token_or_the_session_expires() {
    for &mechanism in Mechanism::ALL {
        let mut server = Server::new();
        let reply = server.log_in(mechanism, USER, PASSWORD);
        let Outcome::LoggedIn(login) = &reply.outcome else { panic!("{reply:?}") };
        let is_token = mechanism == Mechanism::OAuthBearer;
        assert_eq!((&login.principal, login.stored, &reply.placeholder), (&format!("User:{USER}"), !is_token, &None));
        let lifetime = body(&reply).session_lifetime_ms;
        assert_eq!(lifetime, if is_token { 900 } else { 60_000 });
        server.now.mono.0 = lifetime as u64 * 1_000 - 1;
        assert!(server.serves());
        server.now.mono.0 += 1;
        assert!(!server.serves());
        let placeholder = server.log_in(mechanism, USER, PASSWORD).placeholder.unwrap();
        assert_eq!(decode_request(placeholder).unwrap().body, SaslAuthenticateRequest::default().into());
        assert!(server.serves());
    }
}

#[test]
fn handshake_version_0_exchanges_raw_tokens() {
    for &mechanism in Mechanism::ALL {
        let mut server = Server::new();
        server.call(handshake(mechanism, 0));
        let (mut client, first) = client(mechanism, USER, PASSWORD);
        let mut next = Some(first);
        while let Some(message) = next {
            let bytes = server.call(message.expose().to_vec().into()).encode().concat();
            assert_eq!(bytes[..4], (bytes.len() as u32 - 4).to_be_bytes());
            next = client.receive(&bytes[4..]).unwrap();
        }
        assert!(server.serves());
    }
}

#[test]
fn unknown_user_looks_like_a_wrong_password() {
    for &mechanism in Mechanism::ALL {
        let [known, unknown] = [USER, "unknown"].map(|user| Server::new().log_in(mechanism, user, "wrong"));
        assert_eq!((failure(&known), body(&known).error_code), (Some(FailureKind::Credentials), 58));
        assert_eq!(known.response, unknown.response);
    }
    let [real, decoy, again, other] = [USER, "x", "x", "y"].map(|user| {
        let mut server = Server::new();
        server.call(handshake(SCRAM, 1));
        body(&server.call(authenticate(client(SCRAM, user, "").1))).auth_bytes.expose().to_vec()
    });
    assert!(decoy == again && decoy != other && decoy.len() == real.len() && decoy.ends_with(b"i=4100"));
    let salt = BASE64_STANDARD.decode(&decoy.split(|byte| *byte == b',').nth(1).unwrap()[2..]).unwrap();
    assert!(salt.iter().all(u8::is_ascii_alphanumeric), "the stored salt is text");
}

#[test]
fn reauthentication_cannot_change_the_user_or_the_mechanism() {
    for (mechanism, user) in [(SCRAM, USER), (Mechanism::Plain, "static")] {
        let mut server = Server::new();
        assert_eq!(failure(&server.clone().log_in(mechanism, user, PASSWORD)), None);
        server.log_in(Mechanism::Plain, USER, PASSWORD);
        assert_eq!(failure(&server.log_in(mechanism, user, PASSWORD)), Some(FailureKind::Credentials));
        assert!(!server.serves());
    }
}

#[test]
fn user_deleted_during_the_login_is_rejected() {
    let mut server = Server::new();
    let last = server.prepare(SCRAM, USER, PASSWORD);
    server.users.set_stored(Arc::default());
    assert_eq!(failure(&server.call(authenticate(last))), Some(FailureKind::Credentials));
}

#[test]
fn plain_rejects_a_password_that_was_changed_for_the_enabled_mechanism() {
    use ScramMechanism::{Sha256, Sha512};
    let accepted = |listener: &[ScramMechanism], broker: &[ScramMechanism], stored: &[(ScramMechanism, &str)]| {
        let with_plain = |list: &[_]| list.iter().copied().map(Mechanism::Scram).chain([Mechanism::Plain]).collect();
        let config = ServerConfig {
            mechanisms: with_plain(listener),
            broker_mechanisms: with_plain(broker),
            ..Default::default()
        };
        let mut server = Server::new();
        server.session = ServerSession::new(config.into(), Nonces::new(Secret::new("seed")));
        let verifier = |&(it, password): &(_, &str)| (it, credential(it, &Secret::new(password), b"salt", 4096));
        server.users.set_stored(Arc::new([(USER.to_owned(), stored.iter().map(verifier).collect())].into()));
        ["old", "new"].map(|password| failure(&server.clone().log_in(Mechanism::Plain, USER, password)).is_none())
    };
    let changed = [(Sha256, "old"), (Sha512, "new")];
    assert_eq!(accepted(&[Sha512], &[Sha256, Sha512], &changed), [false, true]);
    assert_eq!(accepted(&[], &[Sha512], &changed), [false, true]);
    assert_eq!(accepted(&[Sha256], &[Sha256], &[(Sha256, "new"), (Sha512, "old")]), [false, true]);
    assert_eq!(accepted(&[Sha512], &[Sha512], &[(Sha256, "old")]), [false, false]);
    assert_eq!(accepted(&[Sha256, Sha512], &[Sha256, Sha512], &changed), [true, true]);
    assert_eq!(accepted(&[], &[], &changed), [false, false]);
    assert_eq!(accepted(&[], &[], &[(Sha256, "new"), (Sha512, "new")]), [false, true]);
    assert_eq!(accepted(&[], &[], &[(Sha256, "new")]), [false, true]);
}

#[test]
fn bootstrap_user_overrides_other_users_of_its_name() {
    for (mechanism, user) in [(SCRAM, USER), (Mechanism::Plain, "static")] {
        let mut server = Server::new();
        server.users.set_bootstrap(user, &Secret::new("new"));
        assert_eq!(failure(&server.clone().log_in(mechanism, user, PASSWORD)), Some(FailureKind::Credentials));
        assert!(matches!(server.log_in(mechanism, user, "new").outcome, Outcome::LoggedIn(login) if !login.stored));
    }
}

#[test]
fn other_apis_are_not_decoded_before_a_login() {
    let server = Server::new();
    for (api, ..) in SUPPORTED {
        let decoded = matches!(api, ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate);
        let reply = server.clone().call(api.code().to_be_bytes().to_vec().into());
        assert_eq!(failure(&reply), Some(if decoded { FailureKind::Protocol } else { FailureKind::NoLogin }));
    }
}

#[test]
fn expected_ids_are_not_compared_before_a_login() {
    for (node_id, expected) in [(7, ErrorCode::None), (-1, ErrorCode::InvalidRequest)] {
        let request = ApiVersionsRequest { cluster_id: Some("any".into()), node_id, ..Default::default() };
        let body = Server::new().call(frame(5, request.into())).response.unwrap().body;
        assert!(matches!(&body, ResponseBody::ApiVersions(it) if it.error_code == expected.code()), "{body:?}");
    }
}

fn damage(bytes: &[u8], rng: &mut Rng) -> Vec<u8> {
    let start = rng.below(bytes.len() as u64 + 1) as usize;
    let end = bytes.len().min(start + rng.below(4).pow(3) as usize);
    let patch: Vec<u8> = (0..rng.below(3)).map(|_| *rng.pick(b",=\0\x01\xffanprA ").unwrap()).collect();
    [&bytes[..start], &patch, &bytes[end..]].concat()
}

#[test]
fn damaged_scram_proof_never_logs_in() {
    let mut server = Server::new();
    let last = server.prepare(SCRAM, USER, PASSWORD);
    for seed in 0..3_000 {
        let (mut server, message) = (server.clone(), damage(last.expose(), &mut Rng::stream(seed, &[])));
        server.call(authenticate(Secret::new(message.clone())));
        assert_eq!(server.serves(), message == last.expose(), "seed {seed}");
    }
}

#[test]
fn arbitrary_messages_without_the_password_never_log_in_and_a_failure_is_final() {
    let mut start = Server::new();
    // Without stored users, no PBKDF2 runs.
    start.users.set_stored(Arc::default());
    for seed in 0..3_000 {
        let (mut server, mut rng, mut failed) = (start.clone(), Rng::stream(seed, &[]), false);
        let mechanism = *rng.pick(Mechanism::ALL).unwrap();
        let (mut client, first) = client(mechanism, "static", "marked-secret");
        for position in 0..6 {
            let frame = match if rng.per_mille(800) { position } else { rng.below(5) } {
                0 => frame(rng.below(6) as i16, ApiVersionsRequest::default().into()),
                1 => handshake(mechanism, rng.per_mille(800).into()),
                2 => authenticate(Secret::new(damage(first.expose(), &mut rng))),
                3 => authenticate(Secret::new(damage(b"c=biws,r=abc,p=AAAA", &mut rng))),
                _ => (0..rng.below(40)).map(|_| rng.next_u64() as u8).collect(),
            };
            let reply = server.call(if rng.per_mille(100) { damage(&frame, &mut rng).into() } else { frame });
            assert!(!server.serves() && (!failed || failure(&reply).is_some()), "seed {seed}");
            if let Outcome::Failed(failure) = &reply.outcome {
                assert!(!failure.reason.contains("marked-secret"), "seed {seed}");
                failed = true;
            }
        }
        assert!(client.receive(&damage(b"r=bm9uY2Uxxxxxxxxxxxxxxxx,s=AAAA,i=1", &mut rng)).is_err(), "seed {seed}");
    }
}
