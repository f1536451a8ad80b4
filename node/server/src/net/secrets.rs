//! Removes secrets from requests before they reach the broker or a recording.

use bytes::Bytes;
use tidelog_core::kafka::{Malformed, Request, RequestBody, decode_request, encode_request};
use tidelog_core::sasl::derive_verifiers;

/// Decodes a request without its secrets. With `keep_frame`, also returns a frame that decodes to the same request.
pub(super) fn decode_without_secrets(frame: Bytes, keep_frame: bool) -> Result<(Request, Option<Bytes>), Malformed> {
    let kept = keep_frame.then(|| frame.clone());
    let mut request = decode_request(frame)?;
    match &mut request.body {
        RequestBody::AlterUserScramCredentials(_) | RequestBody::SaslAuthenticate(_) => derive_verifiers(&mut request),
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
        _ => return Ok((request, kept)),
    }
    if !keep_frame {
        return Ok((request, None));
    }
    let frame = Bytes::from(encode_request(&request.header, &request.body).concat()).slice(4..);
    Ok((decode_request(frame.clone())?, Some(frame)))
}

/// Kafka can change these settings at run time. tidelog rejects them by name, so it needs no value.
fn hide_if_secret(name: &str, value: &mut Option<String>) {
    if let Some(value) = value
        && ["password", "secret", "jaas.config", ".key"].iter().any(|suffix| name.ends_with(suffix))
    {
        "[hidden]".clone_into(value);
    }
}
