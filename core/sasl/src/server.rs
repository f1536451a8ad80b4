//! The server side of one connection: handshake, login, session expiry and re-authentication (KIP-43, 152 and 368).
//!
//! A frame reaches the broker only while a login is valid. The session decodes only ApiVersions and the two SASL APIs.
//! After a failure, it rejects every frame.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use bytes::Bytes;
use tidelog_protocol::kafka::messages::{
    ApiVersionsResponse, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use tidelog_protocol::kafka::{
    ApiKey, ErrorCode, RequestBody, RequestHeader, Response, ResponseBody, api_versions_response, decode_request,
    encode_request,
};
use tidelog_protocol::security::{ScramCredential, ScramMechanism, Secret};
use tidelog_protocol::time::{Duration, Instant, Now};

use crate::keys::Nonces;
use crate::mechanism::Mechanism;
use crate::messages::{self, ClientFinal, ClientFirst, OTHER_IDENTITY};
use crate::scram::Challenge;
use crate::step::{Authenticated, Checked, Failure, FailureKind, Outcome, PasswordCheck, Reply, Step, Verdict};
use crate::users::Users;

/// The most ApiVersions requests before the handshake. A client needs more than one if its version is too new.
const API_VERSIONS_MAX: u8 = 8;

/// The longest session. Java clients convert the lifetime to nanoseconds, which must not overflow.
const LIFETIME_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);

/// The SASL settings of a listener.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ServerConfig {
    /// The offered mechanisms (Kafka: `sasl.enabled.mechanisms`).
    pub mechanisms: Vec<Mechanism>,
    /// How long a login lasts at most (Kafka: `connections.max.reauth.ms`).
    pub max_reauth: Option<Duration>,
    /// Passwords for PLAIN, by user name (Kafka: `user_NAME` in `sasl.jaas.config`).
    pub plain_users: BTreeMap<String, Secret>,
    /// The mechanisms of all listeners of the broker, which decide the credentials that PLAIN uses.
    pub broker_mechanisms: Vec<Mechanism>,
}

impl ServerConfig {
    /// Returns the mechanisms whose stored credentials PLAIN uses: the SCRAM mechanisms of this listener, or else of
    /// the broker, or else all. An operator does not change or delete the credential of a mechanism that is not in use.
    fn plain_verifiers(&self) -> Vec<ScramMechanism> {
        let enabled = [&self.mechanisms, &self.broker_mechanisms].into_iter().find(|it| has_scram(it));
        let is_used = |it: &ScramMechanism| enabled.is_none_or(|enabled| enabled.contains(&Mechanism::Scram(*it)));
        ScramMechanism::ALL.iter().copied().filter(is_used).collect()
    }
}

fn has_scram(mechanisms: &[Mechanism]) -> bool {
    mechanisms.iter().any(|mechanism| matches!(mechanism, Mechanism::Scram(_)))
}

/// The SASL state of one connection.
#[derive(Clone, Debug)]
pub struct ServerSession {
    config: Arc<ServerConfig>,
    nonces: Nonces,
    state: State,
    /// The header of the request that is being answered. `None` for a raw token or a frame that was not decoded.
    header: Option<RequestHeader>,
    /// Whether the client used SaslHandshake version 0.
    raw_tokens: bool,
    mechanism: Option<Mechanism>,
    /// The user name that the client claimed last.
    user: Option<String>,
    /// The first login, which every re-authentication must match.
    login: Option<Authenticated>,
}

#[derive(Clone, Debug)]
enum State {
    AwaitingHandshake { api_versions: u8 },
    AwaitingFirst(Mechanism),
    AwaitingProof(Box<Challenge>),
    CheckingPassword,
    VerifyingToken,
    LoggedIn { expires: Option<Instant> },
    Failed,
}

impl ServerSession {
    /// Creates the state of a new connection. Each connection needs its own seed for `nonces`.
    pub fn new(config: Arc<ServerConfig>, nonces: Nonces) -> Self {
        let state = State::AwaitingHandshake { api_versions: 0 };
        Self { config, nonces, state, header: None, raw_tokens: false, mechanism: None, user: None, login: None }
    }

    /// Whether [`Self::receive`] would return [`Step::Request`]. The host may then skip that call.
    pub fn admits(&self, frame: &[u8], now: Instant) -> bool {
        matches!(self.state, State::LoggedIn { expires } if expires.is_none_or(|expires| now < expires))
            && !matches!(api_key(frame), Some(ApiKey::SaslHandshake | ApiKey::SaslAuthenticate))
    }

    /// Takes the client's next frame, without its length prefix.
    pub fn receive(&mut self, frame: Bytes, users: &Users, now: Now) -> Step {
        if self.admits(&frame, now.mono) {
            return Step::Request(frame);
        }
        self.header = None;
        // Every path that does not fail sets the next state.
        let state = std::mem::replace(&mut self.state, State::Failed);
        match (&state, api_key(&frame)) {
            (State::AwaitingFirst(_) | State::AwaitingProof(_), _) if self.raw_tokens => {
                return self.authenticate(state, &frame, users, now);
            }
            (State::AwaitingHandshake { .. }, Some(ApiKey::ApiVersions))
            | (_, Some(ApiKey::SaslHandshake | ApiKey::SaslAuthenticate)) => {}
            (_, api) => return self.unexpected_request(&state, api),
        }
        let request = match decode_request(frame) {
            Ok(request) => request,
            Err(malformed) => return self.illegal(&malformed.to_string()),
        };
        let version = request.header.api_version;
        self.header = Some(request.header);
        match (state, request.body) {
            (State::AwaitingHandshake { .. }, RequestBody::SaslHandshake(body)) => self.handshake(&body, version),
            (State::LoggedIn { expires: Some(_) }, RequestBody::SaslHandshake(body)) if version > 0 => {
                self.handshake(&body, version)
            }
            // Apache Kafka also keeps the connection open here.
            (state @ State::LoggedIn { .. }, _) => {
                self.state = state;
                self.error(ErrorCode::IllegalSaslState, "The client is already logged in.", Outcome::Continue)
            }
            (state, RequestBody::SaslAuthenticate(body)) => {
                self.authenticate(state, body.auth_bytes.expose(), users, now)
            }
            (State::AwaitingHandshake { api_versions: API_VERSIONS_MAX.. }, _) => {
                self.illegal("too many ApiVersions requests before SaslHandshake")
            }
            (State::AwaitingHandshake { api_versions }, body) => {
                self.state = State::AwaitingHandshake { api_versions: api_versions + 1 };
                self.reply(Some(api_versions_before_login(version, &body).into()), None, Outcome::Continue)
            }
            _ => self.illegal("received a second SaslHandshake during the login"),
        }
    }

    /// Continues after [`Step::CheckPassword`] or [`Step::VerifyToken`]. It always returns [`Step::Reply`].
    pub fn resume(&mut self, verdict: Verdict, users: &Users, now: Now) -> Step {
        match (std::mem::replace(&mut self.state, State::Failed), verdict.0) {
            (_, Checked::Rejected(reason)) => self.reject(&reason),
            (State::CheckingPassword, Checked::Password(mechanism, verifier)) => {
                self.accept_password(mechanism, &verifier, Secret::default(), users, now)
            }
            (State::VerifyingToken, Checked::Token { subject, expires }) => {
                if self.user.replace(subject.clone()).is_some_and(|identity| identity != subject) {
                    return self.reject(OTHER_IDENTITY);
                }
                match u64::try_from(expires.0.saturating_sub(now.wall.0)) {
                    Ok(left @ 1..) => self.accept(false, Some(Duration::from_millis(left)), Secret::default(), now),
                    _ => self.reject("the token has expired"),
                }
            }
            _ => self.illegal("the host returned a result that the session did not ask for"),
        }
    }

    fn handshake(&mut self, request: &SaslHandshakeRequest, version: i16) -> Step {
        let offered = Mechanism::from_name(&request.mechanism).filter(|it| self.config.mechanisms.contains(it));
        let Some(mechanism) = offered else {
            let name: String = request.mechanism.chars().take(32).collect();
            let enabled = self.mechanism_names().join(", ");
            let reason = format!("mechanism {name:?} is not enabled: set sasl.mechanism to one of {enabled}");
            return self.fail(FailureKind::Mechanism, &reason, ErrorCode::UnsupportedSaslMechanism, &reason);
        };
        self.state = State::AwaitingFirst(mechanism);
        self.mechanism = Some(mechanism);
        self.raw_tokens = version == 0;
        self.reply(Some(self.handshake_response(ErrorCode::None)), None, Outcome::Continue)
    }

    fn authenticate(&mut self, state: State, message: &[u8], users: &Users, now: Now) -> Step {
        let step = match state {
            State::AwaitingFirst(Mechanism::Plain) => {
                messages::plain(message).map(|(user, password)| self.check_plain(user, password, users, now))
            }
            State::AwaitingFirst(Mechanism::OAuthBearer) => messages::bearer(message).map(|(identity, token)| {
                (self.state, self.user) = (State::VerifyingToken, identity);
                Step::VerifyToken(token)
            }),
            State::AwaitingFirst(Mechanism::Scram(mechanism)) => ClientFirst::parse(message).map(|first| {
                let nonce = BASE64_URL_SAFE_NO_PAD.encode(self.nonces.draw());
                let verifier = users.verifier(&first.user, mechanism);
                let (challenge, message) = Challenge::new(mechanism, verifier, &first, &nonce);
                (self.state, self.user) = (State::AwaitingProof(Box::new(challenge)), Some(first.user));
                self.send(message, None, Outcome::Continue)
            }),
            State::AwaitingProof(challenge) => ClientFinal::parse(message).map(|last| match challenge.verify(&last) {
                Ok(message) => self.accept_password(challenge.mechanism, &challenge.verifier, message, users, now),
                Err(reason) => self.reject(reason),
            }),
            _ => return self.illegal("received SaslAuthenticate without a SaslHandshake"),
        };
        step.unwrap_or_else(|flaw| {
            self.explain(FailureKind::Protocol, &format!("invalid {} message: {flaw}", self.mechanism_name()))
        })
    }

    fn check_plain(&mut self, user: &str, password: Secret, users: &Users, now: Now) -> Step {
        self.user = Some(user.to_owned());
        if !users.is_bootstrap(user) && self.config.plain_users.get(user) == Some(&password) {
            return self.accept(false, None, Secret::default(), now);
        }
        self.state = State::CheckingPassword;
        let verifiers = users.verifiers(user, &self.config.plain_verifiers());
        // With SCRAM on the same listener, each of these credentials admits a client anyway.
        let needs_all = !has_scram(&self.config.mechanisms);
        Step::CheckPassword(PasswordCheck { password, verifiers, needs_all })
    }

    /// Accepts a client that matched `verifier`, unless the user was changed or deleted in the meantime.
    fn accept_password(
        &mut self,
        mechanism: ScramMechanism,
        verifier: &ScramCredential,
        message: Secret,
        users: &Users,
        now: Now,
    ) -> Step {
        match self.user.as_deref().filter(|user| users.find(user, mechanism) == Some(verifier)) {
            Some(user) => self.accept(!users.is_bootstrap(user), None, message, now),
            None => self.reject("the user was changed or deleted during the login"),
        }
    }

    fn accept(&mut self, stored: bool, valid_for: Option<Duration>, message: Secret, now: Now) -> Step {
        let (user, mechanism) = self.user.as_ref().zip(self.mechanism).expect("a login has a user and a mechanism");
        let login = Authenticated { principal: format!("User:{user}"), mechanism, stored };
        if self.login.as_ref().is_some_and(|first| *first != login) {
            return self.explain(FailureKind::Credentials, "re-authentication cannot change the user or the mechanism");
        }
        let lifetime = valid_for.into_iter().chain(self.config.max_reauth).min().map(|it| it.min(LIFETIME_MAX));
        self.state = State::LoggedIn { expires: lifetime.map(|lifetime| now.mono + lifetime) };
        let step = self.send(message, lifetime, Outcome::LoggedIn(login.clone()));
        self.login = Some(login);
        step
    }
}

/// The replies.
impl ServerSession {
    fn unexpected_request(&self, state: &State, api: Option<ApiKey>) -> Step {
        let request = api.map_or_else(|| "an unknown request".to_owned(), |api| format!("{api:?}"));
        let (kind, reason) = match state {
            State::AwaitingHandshake { .. } => (
                FailureKind::NoLogin,
                "before a login, but this listener requires SASL: set security.protocol to SASL_SSL or SASL_PLAINTEXT \
                 in the client",
            ),
            State::LoggedIn { .. } => {
                (FailureKind::Expired, "after the session had expired: the client must re-authenticate in time")
            }
            _ => (FailureKind::Protocol, "in the middle of a login"),
        };
        self.explain(kind, &format!("received {request} {reason}"))
    }

    /// Fails with Apache Kafka's message for wrong credentials, which does not give the reason.
    fn reject(&self, reason: &str) -> Step {
        let message = match self.mechanism {
            Some(Mechanism::Plain) => "Authentication failed: Invalid username or password".to_owned(),
            Some(Mechanism::OAuthBearer) => r#"{"status":"invalid_token"}"#.to_owned(),
            _ => format!(
                "Authentication failed during {}authentication due to invalid credentials with SASL mechanism {}",
                if self.login.is_some() { "re-" } else { "" },
                self.mechanism_name()
            ),
        };
        self.fail(FailureKind::Credentials, reason, ErrorCode::SaslAuthenticationFailed, &message)
    }

    /// Fails, and gives the client the reason.
    fn explain(&self, kind: FailureKind, reason: &str) -> Step {
        self.fail(kind, reason, ErrorCode::SaslAuthenticationFailed, &format!("Authentication failed: {reason}"))
    }

    fn illegal(&self, reason: &str) -> Step {
        self.fail(FailureKind::Protocol, reason, ErrorCode::IllegalSaslState, reason)
    }

    fn fail(&self, kind: FailureKind, reason: &str, error: ErrorCode, message: &str) -> Step {
        debug_assert!(matches!(self.state, State::Failed));
        let failure = Failure { kind, user: self.user.clone(), mechanism: self.mechanism, reason: reason.to_owned() };
        self.error(error, message, Outcome::Failed(failure))
    }

    fn error(&self, error: ErrorCode, message: &str, outcome: Outcome) -> Step {
        let body = match self.header.as_ref().map(|header| header.api_key) {
            Some(ApiKey::SaslHandshake) => Some(self.handshake_response(error)),
            Some(ApiKey::SaslAuthenticate) => {
                let response = SaslAuthenticateResponse {
                    error_code: error.code(),
                    error_message: Some(message.to_owned()),
                    ..Default::default()
                };
                Some(response.into())
            }
            _ => None,
        };
        self.reply(body, None, outcome)
    }

    /// Sends a message of the mechanism.
    fn send(&self, message: Secret, lifetime: Option<Duration>, outcome: Outcome) -> Step {
        if self.raw_tokens {
            return self.reply(None, Some(message), outcome);
        }
        let response = SaslAuthenticateResponse {
            auth_bytes: message,
            session_lifetime_ms: lifetime.map_or(0, |lifetime| lifetime.as_millis().max(1).cast_signed()),
            ..Default::default()
        };
        self.reply(Some(response.into()), None, outcome)
    }

    fn reply(&self, body: Option<ResponseBody>, raw_token: Option<Secret>, outcome: Outcome) -> Step {
        let response = self.header.as_ref().zip(body).map(|(header, body)| Response::to(header, body));
        let placeholder = self.header.as_ref().filter(|_| self.login.is_some()).map(placeholder);
        Step::Reply(Box::new(Reply { response, placeholder, outcome, raw_token }))
    }

    fn handshake_response(&self, error: ErrorCode) -> ResponseBody {
        SaslHandshakeResponse { error_code: error.code(), mechanisms: self.mechanism_names() }.into()
    }

    fn mechanism_names(&self) -> Vec<String> {
        self.config.mechanisms.iter().map(|mechanism| mechanism.name().to_owned()).collect()
    }

    fn mechanism_name(&self) -> &'static str {
        self.mechanism.map_or("SASL", Mechanism::name)
    }
}

/// As in Kafka, the ids of version 5 are compared only after the login, so that a stranger cannot probe for them.
fn api_versions_before_login(version: i16, request: &RequestBody) -> ApiVersionsResponse {
    match request {
        RequestBody::ApiVersionsUnsupported => api_versions_response(version, ErrorCode::UnsupportedVersion),
        RequestBody::ApiVersions(request) if !request.is_valid() => {
            ApiVersionsResponse { error_code: ErrorCode::InvalidRequest.code(), ..Default::default() }
        }
        _ => api_versions_response(version, ErrorCode::None),
    }
}

fn api_key(frame: &[u8]) -> Option<ApiKey> {
    ApiKey::from_code(i16::from_be_bytes(*frame.first_chunk()?))
}

fn placeholder(header: &RequestHeader) -> Bytes {
    let body = match header.api_key {
        ApiKey::SaslHandshake => SaslHandshakeRequest::default().into(),
        _ => SaslAuthenticateRequest::default().into(),
    };
    Bytes::from(encode_request(header, &body).concat()).slice(4..)
}
