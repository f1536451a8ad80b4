//! Ties a stored offset to the resource that it is a position in.
//!
//! The offset has short hashes instead of the URL, which may hold a secret. An offset without them, from release 0.2.0,
//! from a Java connector or from a user, applies to the configured resource.

use tidelog_sdk::{Error, Json, Result};

use crate::page::hash;

const URL: &str = "request.url";
const QUERY: &str = "request.query";

pub(crate) struct Resource {
    url: String,
    /// Covers the parameters and the body. They may select the rows, or only hold a page size or a token.
    query: String,
}

impl Resource {
    /// Takes the templates of a request.
    pub(crate) fn new(url: &str, parameters: &str, body: &str) -> Self {
        let (path, query) = url.split_once('?').unwrap_or((url, ""));
        let short_hash = |parts: &[&[u8]]| format!("{:08x}", hash(parts) as u32);
        Self {
            url: short_hash(&[path.trim_end_matches('/').as_bytes()]),
            query: short_hash(&[query, parameters, body].map(str::as_bytes)),
        }
    }

    /// Fails if the offset belongs to another URL. Returns a warning if it belongs to another query.
    pub(crate) fn check(&self, stored: &Json) -> Result<Option<&'static str>> {
        let differs = |field: &str, own: &str| stored[field].as_str().is_some_and(|known| known != own);
        if differs(URL, &self.url) {
            return Err(Error::config(format!(
                "the stored offset belongs to another URL: reset the connector's offsets to read this one from the \
                 start. If it has the same rows, alter the offset to {} instead",
                without_resource(stored.clone())
            )));
        }
        Ok(differs(QUERY, &self.query).then_some(
            "the request has changed since the offset was stored: if it selects other rows, reset the connector's \
             offsets to read the earlier ones",
        ))
    }

    pub(crate) fn add_to(&self, mut offset: Json) -> Json {
        offset[URL] = self.url.as_str().into();
        offset[QUERY] = self.query.as_str().into();
        offset
    }
}

pub(crate) fn without_resource(mut offset: Json) -> Json {
    if let Some(fields) = offset.as_object_mut() {
        fields.retain(|name, _| name != URL && name != QUERY);
    }
    offset
}
