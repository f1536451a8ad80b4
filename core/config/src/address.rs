//! Broker addresses as Kafka's clients accept them.

/// An address whose prefix names a security protocol other than PLAINTEXT.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}:// is not supported here: write HOST:PORT, and select the protocol in the settings")]
pub struct SecuredAddress(String);

/// Removes the listener name from an address such as `PLAINTEXT://host:9092`, and the whitespace around it.
///
/// # Errors
///
/// Fails if the name is that of a protocol with TLS or SASL.
pub fn strip_listener_name(address: &str) -> Result<&str, SecuredAddress> {
    let Some((name, rest)) = address.trim().split_once("://") else { return Ok(address.trim()) };
    let is_secured = ["SSL", "SASL_SSL", "SASL_PLAINTEXT"].iter().any(|secured| secured.eq_ignore_ascii_case(name));
    if is_secured { Err(SecuredAddress(name.to_owned())) } else { Ok(rest) }
}
