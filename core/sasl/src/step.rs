//! The values that a [`ServerSession`](crate::ServerSession) and its host pass to each other.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidelog_protocol::kafka::Response;
use tidelog_protocol::security::{ScramCredential, ScramMechanism, Secret};
use tidelog_protocol::time::Timestamp;

use crate::keys::credential;
use crate::mechanism::Mechanism;

pub(crate) const WRONG_PASSWORD: &str = "unknown user or wrong password";
const PASSWORDS_DIFFER: &str =
    "the user's two SCRAM credentials have different passwords: set both with `tidelog user alter`";

/// The host's next action for a frame.
#[derive(Debug)]
pub enum Step {
    /// The client is logged in: decode the frame and pass the request to the broker.
    Request(Bytes),
    /// Send the reply, then act on its outcome.
    Reply(Box<Reply>),
    /// Run the check, then call `resume` before passing another frame.
    CheckPassword(PasswordCheck),
    /// Verify the bearer token, then call `resume` before passing another frame.
    VerifyToken(Secret),
}

/// The session's own answer to a frame.
#[derive(Debug)]
pub struct Reply {
    /// The response. `None` if there is nothing to send, or if the reply is a raw token.
    pub response: Option<Response>,
    /// After the first login, a request frame with the client's header and an empty body. The host passes it to the
    /// broker, and sends `response` in place of the broker's response. This keeps responses in order.
    pub placeholder: Option<Bytes>,
    /// The state of the login.
    pub outcome: Outcome,
    /// After SaslHandshake version 0, messages have no Kafka header.
    pub(crate) raw_token: Option<Secret>,
}

impl Reply {
    /// Returns the bytes to send, with their length prefix. Empty if there is nothing to send.
    pub fn encode(&self) -> Vec<Bytes> {
        match (&self.response, &self.raw_token) {
            (Some(response), _) => response.encode(),
            (None, Some(token)) => {
                let length = u32::try_from(token.expose().len()).expect("a SASL message is smaller than 4 GiB");
                vec![[&length.to_be_bytes(), token.expose()].concat().into()]
            }
            (None, None) => Vec::new(),
        }
    }
}

/// The state of the login after a reply.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// Nothing has changed for the host.
    Continue,
    /// The client has logged in or re-authenticated.
    LoggedIn(Authenticated),
    /// The host must close the connection after the reply.
    Failed(Failure),
}

/// A successful login.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Authenticated {
    /// The principal with its type, such as `User:alice`.
    pub principal: String,
    /// The mechanism of the login.
    pub mechanism: Mechanism,
    /// Whether the client used a credential that the cluster stores.
    pub stored: bool,
}

/// The reason why a session ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    /// The class of the failure.
    pub kind: FailureKind,
    /// The user name that the client claimed. It can contain any character.
    pub user: Option<String>,
    /// The mechanism, if the handshake got that far.
    pub mechanism: Option<Mechanism>,
    /// An explanation for the operator. It holds no secret.
    pub reason: String,
}

/// The class of a [`Failure`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum FailureKind {
    /// The client sent a request without starting SASL.
    NoLogin,
    /// The listener does not offer the client's mechanism.
    Mechanism,
    /// A message is malformed or out of order.
    Protocol,
    /// The password or token was rejected.
    Credentials,
    /// The client sent a request after its session had expired.
    Expired,
}

/// A PLAIN password, and the verifiers that it may match.
#[derive(Debug)]
pub struct PasswordCheck {
    pub(crate) password: Secret,
    pub(crate) verifiers: BTreeMap<ScramMechanism, ScramCredential>,
    /// Whether the password must match every verifier. If they differ, it is unknown which one has the old password.
    pub(crate) needs_all: bool,
}

impl PasswordCheck {
    /// Runs PBKDF2, which takes milliseconds.
    pub fn run(self) -> Verdict {
        let mut matching = self.verifiers.iter().filter(|(mechanism, verifier)| {
            credential(**mechanism, &self.password, &verifier.salt, verifier.iterations).stored_key
                == verifier.stored_key
        });
        let Some((mechanism, verifier)) = matching.next() else { return Verdict::rejected(WRONG_PASSWORD) };
        if self.needs_all && 1 + matching.count() < self.verifiers.len() {
            return Verdict::rejected(PASSWORDS_DIFFER);
        }
        Verdict(Checked::Password(*mechanism, verifier.clone()))
    }
}

/// The result of [`Step::CheckPassword`] or [`Step::VerifyToken`].
#[derive(Clone, Debug)]
pub struct Verdict(pub(crate) Checked);

#[derive(Clone, Debug)]
pub(crate) enum Checked {
    Password(ScramMechanism, ScramCredential),
    Token { subject: String, expires: Timestamp },
    Rejected(String),
}

impl Verdict {
    /// The token identifies the user `subject` until `expires`.
    pub fn valid_token(subject: impl Into<String>, expires: Timestamp) -> Self {
        Self(Checked::Token { subject: subject.into(), expires })
    }

    /// The login must fail. The client does not see `reason`.
    pub fn rejected(reason: impl Into<String>) -> Self {
        Self(Checked::Rejected(reason.into()))
    }
}
