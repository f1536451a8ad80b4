//! The node's part of SASL: users, signing keys and settings. [`tidelog_sasl`] runs the protocol.

#[cfg_attr(madsim, path = "../simulated/jwks.rs")]
mod jwks;
#[cfg(not(madsim))]
mod jwt;
pub(crate) mod settings;
#[cfg(not(madsim))]
mod signatures;
mod users;

pub(crate) use jwks::TokenVerifier;
pub(crate) use users::UserTable;
