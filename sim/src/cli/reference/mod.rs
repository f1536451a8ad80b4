//! Renders `docs/reference/sim.md` from the clap definitions, and compares it with the committed file.

mod commands;
mod page;

use clap::CommandFactory;

use super::args::Args;
use page::Page;

const UPDATE_COMMAND: &str = "TIDELOG_UPDATE_DOCS=1 cargo test --bin tidelog-sim reference";

#[test]
fn sim_page_is_current() {
    let mut page = Page::new("Simulator commands", "sim/src/cli/args.rs");
    page.block(
        "This page lists every `tidelog-sim` command and flag. [The simulator](../test/simulator.md) explains how to \
         use them, and lists the [exit codes](../test/simulator.md#exit-codes).",
    );
    commands::render(&mut page, Args::command());
    page.check("sim.md");
}
