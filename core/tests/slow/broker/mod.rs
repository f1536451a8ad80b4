//! A broker as its clients and operators see it.

mod accepts_clients;
mod backpressure;
mod metrics;
mod operator_messages;
mod pending_requests;
mod regressions;
mod restart_memory;
mod serves_clients;
