//! The client side of the mechanisms.

use std::collections::BTreeMap;
use std::fmt;

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use tidelog_protocol::security::{SCRAM_ITERATIONS, ScramMechanism, Secret};

use crate::keys::{Keys, salt_password, sign, xor};
use crate::mechanism::Mechanism;
use crate::messages::{ServerFirst, escape, server_signature};

/// The most bytes of a server's error text that a [`ClientError`] keeps.
const REJECTION_BYTES_MAX: usize = 512;

/// The credentials of a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Credentials {
    /// A password for PLAIN.
    Plain {
        /// The user name.
        user: String,
        /// The password.
        password: Secret,
    },
    /// A password for SCRAM.
    Scram {
        /// The hash function.
        mechanism: ScramMechanism,
        /// The user name.
        user: String,
        /// The password.
        password: Secret,
    },
    /// A token for OAUTHBEARER.
    OAuthBearer {
        /// The token.
        token: Secret,
        /// SASL extensions (KIP-342).
        extensions: BTreeMap<String, String>,
    },
}

impl Credentials {
    /// The mechanism to name in SaslHandshake.
    pub fn mechanism(&self) -> Mechanism {
        match self {
            Self::Plain { .. } => Mechanism::Plain,
            Self::Scram { mechanism, .. } => Mechanism::Scram(*mechanism),
            Self::OAuthBearer { .. } => Mechanism::OAuthBearer,
        }
    }
}

/// The reason why a client cannot complete a login. It must close the connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClientError {
    /// The server's message is invalid, for the given reason.
    Malformed(&'static str),
    /// The server asked for an iteration count outside of [`SCRAM_ITERATIONS`].
    Iterations(u32),
    /// The server does not know the verifier of the password.
    ServerSignature,
    /// The server rejected the credentials with this text.
    Rejected(String),
}

impl fmt::Display for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Malformed(reason) => write!(f, "invalid SASL message from the broker: {reason}"),
            Self::Iterations(count) => {
                let (min, max) = SCRAM_ITERATIONS.into_inner();
                write!(f, "the broker asked for {count} SCRAM iterations: must be {min} to {max}")
            }
            Self::ServerSignature => f.write_str("the broker's SCRAM signature is wrong: check the broker's address"),
            Self::Rejected(text) => write!(f, "the broker rejected the credentials: {text}"),
        }
    }
}

impl std::error::Error for ClientError {}

/// The client's side of one login.
#[derive(Clone, Debug)]
pub struct ClientExchange(Awaiting);

#[derive(Clone, Debug)]
enum Awaiting {
    /// The empty message that ends PLAIN and OAUTHBEARER.
    Acceptance,
    ServerFirst {
        mechanism: ScramMechanism,
        password: Secret,
        nonce: String,
        bare: String,
    },
    ServerFinal {
        signature: Secret,
    },
    Nothing,
}

impl ClientExchange {
    /// Starts a login, and returns the first message to send. `nonce` must be unpredictable, and new for each login.
    pub fn start(credentials: &Credentials, nonce: &[u8]) -> (Self, Secret) {
        let (awaiting, message) = match credentials {
            Credentials::Plain { user, password } => {
                (Awaiting::Acceptance, [b"\0", user.as_bytes(), b"\0", password.expose()].concat())
            }
            Credentials::Scram { mechanism, user, password } => {
                let nonce = BASE64_URL_SAFE_NO_PAD.encode(nonce);
                let bare = format!("n={},r={nonce}", escape(user));
                let message = format!("n,,{bare}").into_bytes();
                (Awaiting::ServerFirst { mechanism: *mechanism, password: password.clone(), nonce, bare }, message)
            }
            Credentials::OAuthBearer { token, extensions } => {
                let pairs: String = extensions.iter().flat_map(|(key, value)| ["\x01", key, "=", value]).collect();
                (Awaiting::Acceptance, [b"n,,\x01auth=Bearer ", token.expose(), pairs.as_bytes(), b"\x01\x01"].concat())
            }
        };
        (Self(awaiting), Secret::new(message))
    }

    /// Takes the bytes of a SaslAuthenticate response without an error code. Returns the next message to send, or
    /// `None` if the login is complete. With SCRAM, the first call runs PBKDF2.
    ///
    /// # Errors
    ///
    /// A [`ClientError`] ends the exchange.
    pub fn receive(&mut self, message: &[u8]) -> Result<Option<Secret>, ClientError> {
        self.receive_with(message, salt_password)
    }

    /// Like [`Self::receive`], but calls `salted` in place of [`salt_password`], so that the caller can cache it.
    ///
    /// # Errors
    ///
    /// A [`ClientError`] ends the exchange.
    pub fn receive_with(
        &mut self,
        message: &[u8],
        salted: impl FnOnce(ScramMechanism, &Secret, &[u8], u32) -> Secret,
    ) -> Result<Option<Secret>, ClientError> {
        match std::mem::replace(&mut self.0, Awaiting::Nothing) {
            Awaiting::Acceptance if message.is_empty() => Ok(None),
            Awaiting::Acceptance => Err(rejection(message)),
            Awaiting::ServerFirst { mechanism, password, nonce, bare } => {
                let first = ServerFirst::parse(message).map_err(ClientError::Malformed)?;
                if first.nonce.strip_prefix(&nonce).is_none_or(str::is_empty) {
                    return Err(ClientError::Malformed("its nonce does not extend the client's nonce"));
                }
                if !SCRAM_ITERATIONS.contains(&first.iterations) {
                    return Err(ClientError::Iterations(first.iterations));
                }
                let keys = Keys::derive(mechanism, &salted(mechanism, &password, &first.salt, first.iterations));
                // "biws" is the GS2 header "n,," in base64.
                let without_proof = format!("c=biws,r={}", first.nonce);
                let transcript = format!("{bare},{},{without_proof}", first.text);
                let proof = xor(&keys.client, &sign(mechanism, &keys.stored, transcript.as_bytes()));
                self.0 = Awaiting::ServerFinal { signature: sign(mechanism, &keys.server, transcript.as_bytes()) };
                Ok(Some(Secret::new(format!("{without_proof},p={}", BASE64_STANDARD.encode(proof.expose())))))
            }
            Awaiting::ServerFinal { .. } if message.starts_with(b"e=") => Err(rejection(&message[2..])),
            Awaiting::ServerFinal { signature } => {
                let received = server_signature(message).map_err(ClientError::Malformed)?;
                if received == signature { Ok(None) } else { Err(ClientError::ServerSignature) }
            }
            Awaiting::Nothing => Err(ClientError::Malformed("the exchange has already ended")),
        }
    }
}

fn rejection(message: &[u8]) -> ClientError {
    let text = String::from_utf8_lossy(&message[..message.len().min(REJECTION_BYTES_MAX)]);
    ClientError::Rejected(text.replace(char::is_control, " "))
}
