//! Builds rustls configurations from Kafka's `ssl.*` settings. The node and its connectors share this crate, so that
//! they accept the same key stores and verify certificates in the same way.

pub mod certificate;
mod config;
mod der;
mod pem;
mod settings;
mod store;
mod suites;
mod verify;

pub use config::{client_config, server_config};
pub use settings::{ClientAuth, TlsSettings, Verification, is_setting};
pub use store::{CERT_FILE_VAR, read_key_pair};
pub use suites::provider;
pub use verify::is_untrusted;
