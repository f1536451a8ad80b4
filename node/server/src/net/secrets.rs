//! Removes secrets from requests before they reach the broker or a recording.

use bytes::Bytes;
use tidelog_protocol::kafka::{Malformed, Request, RequestBody, decode_request, encode_request};
use tidelog_sasl::derive_verifiers;

/// Removes the secrets from a request. Takes the frame that it was decoded from, if that is kept, and returns one that
/// decodes to the same request.
#[inline]
pub(super) fn remove_secrets(request: &mut Request, kept: Option<Bytes>) -> Result<Option<Bytes>, Malformed> {
    match &mut request.body {
        RequestBody::AlterUserScramCredentials(_) | RequestBody::SaslAuthenticate(_) => derive_verifiers(request),
        RequestBody::AlterConfigs(alter) => {
            for config in alter.resources.iter_mut().flat_map(|resource| &mut resource.configs) {
                hide_if_secret(&config.name, &mut config.value);
            }
        }
        RequestBody::IncrementalAlterConfigs(alter) => {
            for config in alter.resources.iter_mut().flat_map(|resource| &mut resource.configs) {
                hide_if_secret(&config.name, &mut config.value);
            }
        }
        _ => return Ok(kept),
    }
    if kept.is_none() {
        return Ok(None);
    }
    let frame = Bytes::from(encode_request(&request.header, &request.body).concat()).slice(4..);
    *request = decode_request(frame.clone())?;
    Ok(Some(frame))
}

/// Kafka can change these settings at run time. tidelog rejects them by name, so it needs no value.
fn hide_if_secret(name: &str, value: &mut Option<String>) {
    if let Some(value) = value
        && ["password", "secret", "jaas.config", ".key"].iter().any(|suffix| name.ends_with(suffix))
    {
        "[hidden]".clone_into(value);
    }
}
