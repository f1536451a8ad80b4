//! Errors, and whether a retry can help.

use std::fmt;

/// The result of talking to the server.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The prefixes of the SQLSTATEs of temporary conditions: connection errors, a read-only standby, idle timeouts,
/// rollbacks, lack of resources, objects in use, locks, shutdowns and I/O errors.
const TEMPORARY: [&str; 9] = ["08", "25006", "25P03", "40", "53", "55006", "55P03", "57", "58030"];

/// A failure of the connection, or an error response. `?` converts it to the SDK's error of the matching class.
#[derive(Clone, Debug)]
pub struct Error {
    message: String,
    code: Option<String>,
    is_retriable: bool,
}

impl Error {
    pub(crate) fn retriable(message: impl fmt::Display) -> Self {
        Self { message: message.to_string(), code: None, is_retriable: true }
    }

    pub(crate) fn config(message: impl fmt::Display) -> Self {
        Self { is_retriable: false, ..Self::retriable(message) }
    }

    /// The server has violated the protocol.
    pub fn malformed() -> Self {
        Self::retriable("the server sent a message that is not valid in PostgreSQL's protocol")
    }

    /// Parses the body of an ErrorResponse.
    pub(crate) fn response(body: &[u8]) -> Self {
        let (mut parts, mut code) = (Vec::new(), String::new());
        // Each field is a type and a text that ends with a zero byte.
        for (field, text) in body.split(|byte| *byte == 0).map_while(<[u8]>::split_first) {
            let text = String::from_utf8_lossy(text).into_owned();
            match field {
                b'C' => code = text,
                b'M' | b'D' | b'H' => parts.push(text.trim_end_matches('.').to_owned()),
                _ => {}
            }
        }
        let is_retriable = TEMPORARY.iter().any(|prefix| code.starts_with(prefix));
        Self { message: format!("{} (SQLSTATE {code})", parts.join(". ")), code: Some(code), is_retriable }
    }

    /// Combines the errors of several servers. A retry can help if it can with one of them.
    pub(crate) fn all(errors: &[Self]) -> Self {
        let message = errors.iter().map(|error| error.message.as_str()).collect::<Vec<_>>().join("; ");
        Self { message, code: None, is_retriable: errors.iter().any(Self::is_retriable) }
    }

    pub(crate) fn at(self, address: &str) -> Self {
        Self { message: format!("PostgreSQL at {address}: {}", self.message), ..self }
    }

    /// Returns the SQLSTATE of an error response.
    pub fn code(&self) -> Option<&str> {
        self.code.as_deref()
    }

    /// Returns whether the same request may succeed later.
    pub fn is_retriable(&self) -> bool {
        self.is_retriable
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl From<Error> for tidelog_sdk::Error {
    fn from(error: Error) -> Self {
        if error.is_retriable { Self::retriable(error) } else { Self::config(error) }
    }
}
