//! The web console over plain HTTP. `.ci/browser` tests its forms and its script in a browser.

mod access;
mod availability;
mod connectors;
pub(crate) mod fixture;
mod lists;
mod messages;
mod security;
mod services;
