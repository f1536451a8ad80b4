//! Builds rustls configurations from Kafka's `ssl.*` settings. The node and its connectors share this crate, so that
//! they accept the same key stores and verify certificates in the same way. Its module [`private`] protects
//! data at rest, for the broker, the workers and the object stores.

mod algorithms;
pub mod certificate;
mod config;
mod der;
mod encryption;
mod error;
mod identity;
mod jks;
mod key;
mod pem;
mod pkcs12;
pub mod private;
mod renewal;
mod secp521r1;
mod settings;
mod store;
mod suites;
mod verify;

pub use config::{Expiry, Role, Stores, client_config, server_config};
pub use error::TlsError;
pub use identity::read_key_pair;
pub use renewal::Lockout;
pub use settings::{ClientAuth, TlsSettings, Verification, is_setting};
pub use store::{CERT_FILE_VAR, read_certificate_file};
pub use suites::provider;
pub use verify::{OldVersion, is_untrusted};
