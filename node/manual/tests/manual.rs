//! The Rust that the manual shows keeps compiling. The examples in `sim/examples` are compiled by the tests of `sim`.

#![allow(dead_code, unreachable_pub, reason = "most blocks are only compiled")]

macro_rules! block {
    ($name:literal) => {
        include!(concat!(env!("OUT_DIR"), "/", $name, ".rs"));
    };
}

mod billing {
    use super::Ledger;
    block!("applications-1");
}

#[path = "../../../sim/examples/billing/src/lib.rs"]
mod example;
use example::Ledger;

async fn in_production(ledger: Ledger) -> Result<(), tidelog_client::Failure> {
    include!(concat!(env!("OUT_DIR"), "/applications-2.rs"));
    Ok(())
}

mod lab_test {
    use super::{Ledger, billing};
    block!("applications-3");
}

mod policies {
    block!("policies-1");
}

mod embedded {
    block!("test-broker-1");
}

mod shrunk {
    block!("shrunk");
}

/// The manual names these items without an example.
mod named {
    #[allow(unused_imports, reason = "the names must resolve")]
    use tidelog_client::{Config, Operation, Record, call};
    use tidelog_properties::{History, check_history, check_history_detailed};

    fn count_violations(text: &str) -> Option<usize> {
        let history = History::from_json_lines(text).ok()?;
        Some(check_history(&history).len() + check_history_detailed(&history).len())
    }
}

#[test]
fn every_block_of_the_manual_is_compiled() {
    assert_eq!(env!("BLOCKS"), "applications-1 applications-2 applications-3 policies-1 test-broker-1");
}

#[test]
fn embedded_broker_accepts_a_connection() {
    embedded::broker_runs_in_the_test().expect("the example works");
}
