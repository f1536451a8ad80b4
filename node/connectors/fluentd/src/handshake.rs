//! Both sides of the handshake. The server sends HELO with a nonce, the client proves in PING that it has the shared
//! key and a password, and the server proves in PONG that it has the key too.

use ring::digest::{Context, SHA512};
use ring::rand::SystemRandom;
use subtle::ConstantTimeEq as _;

use crate::msgpack::{Reader, Token, Writer};

/// The limit on a message of the handshake, and on an acknowledgement.
pub(crate) const CONTROL_BYTES_MAX: usize = 4096;

/// The credentials of one side.
pub(crate) struct Security {
    pub(crate) hostname: String,
    pub(crate) shared_key: String,
    /// Names with their passwords. A server without users checks only the key, and a client has at most one.
    pub(crate) users: Vec<(String, String)>,
}

/// The content of HELO.
pub(crate) struct Helo {
    nonce: Vec<u8>,
    /// The salt for the password. It is empty if the server has no users.
    user_salt: Vec<u8>,
    /// Whether the client may send more than one message on the connection.
    pub(crate) keepalive: bool,
}

pub(crate) fn random() -> Result<[u8; 16], String> {
    let bytes = ring::rand::generate(&SystemRandom::new()).map_err(|_| "the system provides no random numbers")?;
    Ok(bytes.expose())
}

fn digest(parts: &[&[u8]]) -> String {
    let mut context = Context::new(&SHA512);
    parts.iter().for_each(|part| context.update(part));
    hex::encode(context.finish())
}

fn is_equal(expected: &str, received: &[u8]) -> bool {
    expected.as_bytes().ct_eq(received).into()
}

/// Returns a reader for the fields of a message, if it has the type `name`.
fn fields<'a>(message: &'a [u8], name: &str) -> Option<Reader<'a>> {
    let mut reader = Reader(message);
    (matches!(reader.token(), Ok(Token::Array(_))) && reader.bytes()? == name.as_bytes()).then_some(reader)
}

impl Helo {
    pub(crate) fn generate(security: &Security) -> Result<Self, String> {
        let user_salt = if security.users.is_empty() { Vec::new() } else { random()?.to_vec() };
        Ok(Self { nonce: random()?.to_vec(), user_salt, keepalive: true })
    }

    pub(crate) fn parse(message: &[u8]) -> Option<Self> {
        let options = fields(message, "HELO")?;
        let bytes = |name| Some(options.field(name)?.bytes()?.to_vec());
        let keepalive = options.field("keepalive").is_none_or(|value| value.peek() != Ok(Token::Boolean(false)));
        Some(Self { nonce: bytes("nonce")?, user_salt: bytes("auth").unwrap_or_default(), keepalive })
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.array(2).str("HELO").map(3).str("nonce").bin(&self.nonce).str("auth");
        let out = if self.user_salt.is_empty() { out.str("") } else { out.bin(&self.user_salt) };
        out.str("keepalive").boolean(self.keepalive).take()
    }

    fn password_digest(&self, (name, password): &(String, String)) -> String {
        digest(&[&self.user_salt, name.as_bytes(), password.as_bytes()])
    }
}

impl Security {
    fn key_digest(&self, helo: &Helo, salt: &[u8], hostname: &[u8]) -> String {
        digest(&[salt, hostname, &helo.nonce, self.shared_key.as_bytes()])
    }

    pub(crate) fn ping(&self, helo: &Helo, salt: &str) -> Vec<u8> {
        let user = self.users.first().filter(|_| !helo.user_salt.is_empty());
        let (name, password) = user.map(|user| (user.0.as_str(), helo.password_digest(user))).unwrap_or_default();
        let key = self.key_digest(helo, salt.as_bytes(), self.hostname.as_bytes());
        Writer::default().array(6).str("PING").str(&self.hostname).str(salt).str(&key).str(name).str(&password).take()
    }

    /// Returns the PONG that accepts a PING, or the reason for a [`refusal`].
    pub(crate) fn check_ping(&self, helo: &Helo, ping: &[u8]) -> Result<Vec<u8>, &'static str> {
        let mut reader = fields(ping, "PING").ok_or("the server requires a shared key")?;
        let [hostname, salt, key, name, password] = [(); 5].map(|()| reader.bytes().unwrap_or_default());
        if !is_equal(&self.key_digest(helo, salt, hostname), key) {
            return Err("the shared key is wrong");
        }
        let is_match =
            |user: &(String, String)| is_equal(&helo.password_digest(user), password) & is_equal(&user.0, name);
        if !self.users.is_empty() && !self.users.iter().any(is_match) {
            return Err("the user name or the password is wrong");
        }
        let key = self.key_digest(helo, salt, self.hostname.as_bytes());
        Ok(Writer::default().array(5).str("PONG").boolean(true).str("").str(&self.hostname).str(&key).take())
    }

    pub(crate) fn check_pong(&self, helo: &Helo, salt: &str, pong: &[u8]) -> Result<(), String> {
        let mut reader = fields(pong, "PONG").ok_or("the server did not respond to PING with PONG")?;
        let is_accepted = reader.token()? == Token::Boolean(true);
        let [reason, hostname, key] = [(); 3].map(|()| reader.bytes().unwrap_or_default());
        if !is_accepted {
            Err(format!("the server refused the login: {:?}", String::from_utf8_lossy(reason)))
        } else if hostname == self.hostname.as_bytes() {
            // Such a server could return the digest of PING without knowing the key.
            Err("the server has the same host name as the sink: change fluentd.self.hostname".to_owned())
        } else if is_equal(&self.key_digest(helo, salt.as_bytes(), hostname), key) {
            Ok(())
        } else {
            Err("the server does not have the same shared key".to_owned())
        }
    }
}

pub(crate) fn refusal(reason: &str) -> Vec<u8> {
    Writer::default().array(5).str("PONG").boolean(false).str(reason).str("").str("").take()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn side(hostname: &str, key: &str) -> Security {
        Security { hostname: hostname.to_owned(), shared_key: key.to_owned(), users: Vec::new() }
    }

    #[test]
    fn ping_is_valid_only_for_its_own_nonce() {
        let (server, client) = (side("server", "key"), side("client", "key"));
        let [first, second] = [(); 2].map(|()| Helo::generate(&server).unwrap());
        let ping = client.ping(&Helo::parse(&first.encode()).unwrap(), "salt");
        assert_eq!(client.check_pong(&first, "salt", &server.check_ping(&first, &ping).unwrap()), Ok(()));
        assert_eq!(server.check_ping(&second, &ping), Err("the shared key is wrong"));
    }

    #[test]
    fn client_refuses_a_server_that_does_not_prove_the_key() {
        for (server, reason) in [(side("server", "other"), "shared key"), (side("client", "key"), "host name")] {
            let helo = Helo::generate(&server).unwrap();
            let pong = server.check_ping(&helo, &server.ping(&helo, "salt")).unwrap();
            assert!(side("client", "key").check_pong(&helo, "salt", &pong).unwrap_err().contains(reason));
        }
    }
}
