//! The node's part of SASL. [`tidelog_core::sasl`] runs the protocol.

pub(crate) mod settings;
