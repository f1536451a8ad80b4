//! Runs statements on records without a broker, and prints the output or compares it:
//!
//!     cargo run --example sql_test -- STATEMENTS [INPUT [EXPECTED]]
//!
//! With `SQL_TEST_RESTARTS` set, each query has no cache, and starts again from its changelog after each record.

#![allow(clippy::disallowed_methods, clippy::disallowed_macros, clippy::disallowed_types, reason = "this is a host")]

use std::error::Error;
use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};

use tidelog_sql::testing::{self, Options, TestError};

fn main() -> ExitCode {
    match test() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn test() -> Result<(), Box<dyn Error>> {
    let mut files = Vec::new();
    for path in std::env::args().skip(1) {
        let bytes = std::fs::read(&path).map_err(|error| format!("Cannot read {path}: {error}."))?;
        files.push(tidelog_sql::syntax::decode(&bytes).map_err(|error| format!("Cannot read {path}: {error}."))?);
    }
    let script = files.first().ok_or("Usage: sql_test STATEMENTS [INPUT [EXPECTED]]")?;
    let mut options = Options::default();
    options.now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis().try_into()?;
    if std::env::var_os("SQL_TEST_RESTARTS").is_some() {
        options.restarts = true;
        options.settings.cache_bytes = 0;
    }
    let report =
        testing::run(script, files.get(1).map_or("", String::as_str), options).map_err(|error| match &error {
            TestError::Statement(cause) => format!("{error}\n{}", cause.pointer(script).unwrap_or_default()),
            _ => error.to_string(),
        })?;
    report.warnings.iter().for_each(|warning| eprintln!("{warning}"));
    report.errors.iter().for_each(|(query, error)| eprintln!("Query {query}: {error}"));
    match files.get(2) {
        Some(expected) => testing::compare(expected, &report.output)?,
        None => report.output.iter().for_each(|line| println!("{}", tidelog_text::escape(line))),
    }
    Ok(())
}
