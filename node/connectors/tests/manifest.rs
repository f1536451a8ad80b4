//! Checks that `plugin.json` describes the program.

use std::{env, fs};

use tidelog_sdk::protocol::{DESCRIBE_FLAG, MANIFEST_FILE, Manifest};
use tidelog_testkit::Command;

#[test]
fn manifest_lists_the_classes_of_the_program() {
    let described = Command::new(env!("CARGO_BIN_EXE_tidelog-connectors")).arg(DESCRIBE_FLAG).output();
    let mut manifest = Manifest::parse(&fs::read(MANIFEST_FILE).unwrap()).unwrap();
    assert_eq!(manifest.version, env!("CARGO_PKG_VERSION"));
    if manifest.refresh(&described.stdout).unwrap() {
        assert!(env::var_os("TIDELOG_UPDATE_DOCS").is_some(), "to update it: TIDELOG_UPDATE_DOCS=1 cargo test");
        fs::write(MANIFEST_FILE, manifest.to_json()).unwrap();
    }
}
