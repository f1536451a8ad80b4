//! An access key for S3, checked so that it can be part of a header.

use std::sync::Arc;

use object_store::aws::AwsCredential;

/// An access key.
#[derive(Clone)]
pub(crate) struct Keys(pub(crate) Arc<AwsCredential>);

/// A part of an access key that is missing or malformed.
pub(crate) struct InvalidKeys {
    pub(crate) name: &'static str,
    pub(crate) problem: &'static str,
}

impl Keys {
    /// Reads the id, the secret and the session token under these names. Returns `None` if none of them is set.
    pub(crate) fn read(
        names: [&'static str; 3],
        get: impl Fn(&str) -> Option<String>,
    ) -> Result<Option<Self>, InvalidKeys> {
        let values = names.map(|name| get(name).filter(|value| !value.is_empty()));
        for (name, value) in names.into_iter().zip(&values) {
            if value.as_ref().is_some_and(|value| !value.chars().all(|it| it.is_ascii_graphic())) {
                return Err(InvalidKeys { name, problem: "is invalid: it must be ASCII without spaces" });
            }
        }
        if values[0].as_ref().is_some_and(|id| id.starts_with(['"', '\''])) {
            return Err(InvalidKeys { name: names[0], problem: "is invalid: remove the quotes" });
        }
        let problem = "is missing: an access key needs both its id and its secret";
        match values {
            [None, None, None] => Ok(None),
            [Some(key_id), Some(secret_key), token] => {
                Ok(Some(Self(Arc::new(AwsCredential { key_id, secret_key, token }))))
            }
            [None, ..] => Err(InvalidKeys { name: names[0], problem }),
            [_, None, _] => Err(InvalidKeys { name: names[1], problem }),
        }
    }
}
