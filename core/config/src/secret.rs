//! Holds secrets, and recognizes the settings that may have one.

use std::borrow::Cow;
use std::fmt;

use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use crate::definition::nearest;

/// The placeholder for a secret.
pub const HIDDEN: &str = "[hidden]";

/// A password, token or key. It prints as `[hidden]`, is compared in constant time, and is zeroed on drop.
#[derive(Clone, Default)]
pub struct Secret(Zeroizing<Vec<u8>>);

impl Secret {
    /// Takes ownership of the bytes.
    pub fn new(bytes: impl Into<Vec<u8>>) -> Self {
        Self(Zeroizing::new(bytes.into()))
    }

    /// Returns the bytes. The caller must not log them.
    pub fn expose(&self) -> &[u8] {
        &self.0
    }

    /// Returns the text of a secret that was made from text. The caller must not log it.
    pub fn expose_text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.0)
    }
}

impl PartialEq for Secret {
    fn eq(&self, other: &Self) -> bool {
        self.expose().ct_eq(other.expose()).into()
    }
}

impl Eq for Secret {}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HIDDEN)
    }
}

/// Returns whether a value is a URL with a password, in its user information or in a parameter as in JDBC.
pub fn has_password(value: &str) -> bool {
    value.split("://").skip(1).any(|rest| {
        let authority = rest.split(['/', '?']).next().unwrap_or(rest);
        let mut parameters = rest.split(['?', '&', ';']).skip(1).filter_map(|it| it.split_once('='));
        authority.rsplit_once('@').is_some_and(|(user, _)| user.contains(':'))
            || parameters.any(|(name, _)| is_secret_key(&name.replace(['_', '-'], ".")) || name == "sig")
    })
}

/// Returns whether the name of a setting suggests that its value is a secret.
pub fn is_secret_key(key: &str) -> bool {
    let key = key.to_lowercase();
    let parts =
        ["password", "passwd", "pwd", "secret", "token", "jaas", "credential", "api.key", "apikey", "private.key"];
    let last = key.rsplit('.').next().unwrap_or_default();
    last == "pass"
        || nearest(last, &["password"]).is_some()
        || parts.iter().any(|part| key.contains(part))
        || key.ends_with("keystore.key")
        || key.ends_with("key.pem")
}
