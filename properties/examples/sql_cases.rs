//! Prints drawn SQL queries with their records and their batch evaluation, one JSON object per line, for
//! `compare_with_duckdb.py`:
//!
//!     cargo run --example sql_cases -- COUNT

#![allow(clippy::disallowed_methods, clippy::disallowed_macros, reason = "this is a host")]

use serde_json::json;
use tidelog_properties::sql::{Arrival, Case, Record};

fn main() {
    let count = std::env::args().nth(1).and_then(|count| count.parse().ok()).expect("a number of cases");
    let text = |bytes: &Option<Vec<u8>>| bytes.as_deref().map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    for seed in 0..count {
        let case = Case::draw(seed, "q", 1_000_000, 80);
        let records = case.records().iter().map(|record| Record { arrival: Arrival::BeforeQuery, ..record.clone() });
        let records: Vec<Record> = records.collect();
        let mut line = case.describe(&records);
        line["records"] = records
            .iter()
            .map(|it| json!([it.topic, it.partition, it.offset, it.timestamp, text(&it.key), text(&it.value)]))
            .collect();
        println!("{line}");
    }
}
