//! Listeners, TLS and their settings, in nodes that run as processes.

mod callers;
mod certificates;
mod deployments;
mod fixture;
mod members;
mod peers;
mod settings;
