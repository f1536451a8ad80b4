//! Runs persistent queries in a real Connect worker against an in-memory broker, in virtual time. The simulator covers
//! crashes and the results of all kinds of query.

#[allow(dead_code, reason = "the tests in core/tests use the rest")]
#[path = "../../tests/support"]
mod support {
    pub(crate) mod disk;
    pub(crate) mod store;
    pub(crate) mod test_cluster;
    pub(crate) mod wire;
}

mod flink;
mod process;
mod scenarios;
mod world;
