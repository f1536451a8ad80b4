//! Tests that render the pages in `docs/reference` from the code and compare them with the committed files.
//!
//! To rewrite the pages, run `TIDELOG_UPDATE_DOCS=1 cargo test --test node reference`.

mod cli;
mod commands;
mod connectors;
mod metrics;
mod page;
mod settings;

use page::{Page, code, escape};

const UPDATE_COMMAND: &str = "TIDELOG_UPDATE_DOCS=1 cargo test --test node reference";
