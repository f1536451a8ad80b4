//! What a node offers to the services in its own process: the console, Connect, the registry, the proxy and SQL.

pub mod broker;
#[cfg(not(madsim))]
mod listener;
#[cfg(not(madsim))]
pub(crate) mod services;
