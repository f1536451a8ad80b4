//! Parses the messages of the mechanisms. An error never quotes the message, which may hold a secret.

use base64::prelude::{BASE64_STANDARD, Engine};
use tidelog_protocol::security::Secret;

/// The size limit of a PLAIN or SCRAM message. It bounds what a server keeps between two messages.
const PASSWORD_MESSAGE_BYTES_MAX: usize = 16 * 1024;

pub(crate) const OTHER_IDENTITY: &str = "the authorization id differs from the user name";

type Parsed<T> = Result<T, &'static str>;

/// Returns the user name and the password of a PLAIN message.
pub(crate) fn plain(message: &[u8]) -> Parsed<(&str, Secret)> {
    let fields: Vec<_> = short_text(message)?.splitn(4, '\0').collect();
    match fields[..] {
        [_, "", _] => Err("the user name is empty"),
        [_, _, ""] => Err("the password is empty"),
        [identity, user, password] if identity.is_empty() || identity == user => Ok((user, Secret::new(password))),
        [_, _, _] => Err(OTHER_IDENTITY),
        _ => Err("expected three fields separated by NUL"),
    }
}

/// Returns the authorization id and the token of an OAUTHBEARER message. Extensions (KIP-342) are ignored.
pub(crate) fn bearer(message: &[u8]) -> Parsed<(Option<String>, Secret)> {
    let (identity, rest) = gs2_header(text(message)?)?;
    let pairs = rest.strip_prefix('\x01').and_then(|rest| rest.strip_suffix("\x01\x01"));
    let auth = pairs.ok_or("a separator is missing")?.split('\x01').find_map(|pair| pair.strip_prefix("auth="));
    match auth.and_then(|auth| auth.split_once(' ')) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => Ok((identity, Secret::new(token.trim()))),
        _ => Err("the bearer token is missing"),
    }
}

/// `client-first-message` of SCRAM.
pub(crate) struct ClientFirst<'a> {
    pub(crate) header: &'a str,
    /// The message without the header.
    pub(crate) bare: &'a str,
    pub(crate) user: String,
    pub(crate) nonce: &'a str,
}

impl<'a> ClientFirst<'a> {
    pub(crate) fn parse(message: &'a [u8]) -> Parsed<Self> {
        let message = short_text(message)?;
        let (identity, bare) = gs2_header(message)?;
        let mut fields = bare.split(',');
        let user = unescape(attribute(fields.next(), "n=").ok_or("the user name is missing")?)?;
        let nonce = nonce(fields.next())?;
        if identity.is_some_and(|identity| identity != user) {
            return Err(OTHER_IDENTITY);
        }
        if fields.any(|extension| extension.eq_ignore_ascii_case("tokenauth=true")) {
            return Err("tidelog does not support delegation tokens");
        }
        Ok(Self { header: &message[..message.len() - bare.len()], bare, user, nonce })
    }
}

/// `server-first-message` of SCRAM.
pub(crate) struct ServerFirst<'a> {
    pub(crate) text: &'a str,
    pub(crate) nonce: &'a str,
    pub(crate) salt: Vec<u8>,
    pub(crate) iterations: u32,
}

impl<'a> ServerFirst<'a> {
    pub(crate) fn parse(message: &'a [u8]) -> Parsed<Self> {
        let text = short_text(message)?;
        let mut fields = text.split(',');
        let nonce = nonce(fields.next())?;
        let salt = binary(fields.next(), "s=").ok_or("the salt is missing or invalid")?;
        let iterations = attribute(fields.next(), "i=").and_then(|count| count.parse().ok());
        Ok(Self { text, nonce, salt, iterations: iterations.ok_or("the iteration count is missing or invalid")? })
    }
}

/// `client-final-message` of SCRAM.
pub(crate) struct ClientFinal<'a> {
    pub(crate) without_proof: &'a str,
    pub(crate) channel_binding: Vec<u8>,
    pub(crate) nonce: &'a str,
    pub(crate) proof: Secret,
}

impl<'a> ClientFinal<'a> {
    pub(crate) fn parse(message: &'a [u8]) -> Parsed<Self> {
        let (without_proof, proof) = short_text(message)?.rsplit_once(',').ok_or("the proof is missing")?;
        let proof = Secret::new(binary(Some(proof), "p=").ok_or("the proof is missing or invalid")?);
        let mut fields = without_proof.split(',');
        let channel_binding = binary(fields.next(), "c=").ok_or("the channel binding is missing or invalid")?;
        Ok(Self { without_proof, channel_binding, nonce: nonce(fields.next())?, proof })
    }
}

/// Returns the signature in a `server-final-message` of SCRAM.
pub(crate) fn server_signature(message: &[u8]) -> Parsed<Secret> {
    binary(short_text(message)?.split(',').next(), "v=").map(Secret::new).ok_or("the signature is missing or invalid")
}

/// Encodes a user name as a `saslname`.
pub(crate) fn escape(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

fn unescape(escaped: &str) -> Parsed<String> {
    let name = escaped.replace("=2C", ",").replace("=3D", "=");
    if escape(&name) == escaped && !name.contains('\0') { Ok(name) } else { Err("the user name is wrongly escaped") }
}

/// Returns the authorization id in a GS2 header (RFC 5801, section 4), and the text after the header.
fn gs2_header(message: &str) -> Parsed<(Option<String>, &str)> {
    let invalid = "the GS2 header is missing or invalid";
    let fields: Vec<_> = message.splitn(3, ',').collect();
    match fields[..] {
        ["n" | "y", "" | "a=", rest] => Ok((None, rest)),
        ["n" | "y", identity, rest] => Ok((Some(unescape(identity.strip_prefix("a=").ok_or(invalid)?)?), rest)),
        [flag, _, _] if flag.starts_with("p=") => Err("tidelog does not support channel binding"),
        _ => Err(invalid),
    }
}

fn nonce(field: Option<&str>) -> Parsed<&str> {
    let nonce = attribute(field, "r=").filter(|nonce| nonce.bytes().all(|byte| byte.is_ascii_graphic()));
    nonce.ok_or("the nonce is missing or invalid")
}

fn attribute<'a>(field: Option<&'a str>, prefix: &str) -> Option<&'a str> {
    field?.strip_prefix(prefix).filter(|value| !value.is_empty())
}

fn binary(field: Option<&str>, prefix: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(field?.strip_prefix(prefix)?).ok()
}

fn short_text(message: &[u8]) -> Parsed<&str> {
    if message.len() > PASSWORD_MESSAGE_BYTES_MAX { Err("it is larger than 16 KiB") } else { text(message) }
}

fn text(message: &[u8]) -> Parsed<&str> {
    str::from_utf8(message).map_err(|_| "it is not UTF-8")
}
