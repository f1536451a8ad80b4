//! Runs the service against an in-memory broker, in virtual time. A map takes the place of the worker, so that tests
//! can fail its writes. Persistent queries therefore do not run here.

#[allow(dead_code, reason = "the tests in core/tests use the rest")]
#[path = "../../tests/support"]
mod support {
    pub(crate) mod disk;
    pub(crate) mod store;
    pub(crate) mod test_cluster;
    pub(crate) mod wire;
}

mod fixture;
mod queries;
mod statements;
