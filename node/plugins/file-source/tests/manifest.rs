//! Checks a Rust example's program against its manifest. The other example links to this file.

use tidelog_sdk::protocol::{DESCRIBE_FLAG, Manifest, parse_descriptors};
use tidelog_testkit::Command;

#[test]
fn manifest_has_the_descriptors_of_the_program() {
    let program = env!(concat!("CARGO_BIN_EXE_", env!("CARGO_PKG_NAME")));
    let described = Command::new(program).arg(DESCRIBE_FLAG).output();
    let manifest = Manifest::parse(include_bytes!("../plugin.json")).unwrap();
    assert_eq!(manifest.connectors, parse_descriptors(&described.stdout).unwrap());
}
