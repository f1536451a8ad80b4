//! The command line, the Connect worker and the console as clients of a node with TLS, SASL and ACLs.

mod commands;
mod connect;
mod console;
mod fixture;
mod oauth;
