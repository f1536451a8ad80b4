//! Programs that were written against a release must keep working.

use crate::common::broker_process::{AUTHORIZER_FLAGS, TIERED_FLAG};
use crate::common::snapshot::assert_version;
use crate::common::stored_data::verify_with_security;

#[test]
fn version_names_the_commit() {
    assert_version(env!("CARGO_BIN_EXE_tidelog"), "tidelog");
}

/// The benchmarks look for this word.
#[test]
fn only_an_unoptimized_build_says_so() {
    let output = tidelog_testkit::Command::new(env!("CARGO_BIN_EXE_tidelog")).arg("--version").output();
    assert_eq!(String::from_utf8_lossy(&output.stderr).contains("unoptimized"), cfg!(unoptimized), "{output:?}");
}

#[test]
fn data_of_c1f113f_is_complete() {
    verify_with_security("c1f113f", &format!("{AUTHORIZER_FLAGS} {TIERED_FLAG}"));
}
