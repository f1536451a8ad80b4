//! Programs that were written against a release must keep working.

#[path = "../../../node/tests/common/snapshot.rs"]
mod snapshot;

const BINARY: &str = env!("CARGO_BIN_EXE_tidelog-jepsen");

#[test]
fn released_flags_are_accepted() {
    snapshot::assert_flags(BINARY, include_str!("flags.txt"));
}

#[test]
fn version_names_the_commit() {
    snapshot::assert_version(BINARY, "tidelog-jepsen");
}
