//! Prints text in the layouts of Kafka's tools, which separate fields by tabs or pad them to a width.

use std::io::{self, Write as _};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use tidelog_text::escape;

use crate::error::CommandError;

/// Prints one line to stdout. Control characters other than tabs are escaped, because names come from other clients.
pub(super) fn line(text: &str) -> Result<(), CommandError> {
    let fields: Vec<_> = text.split('\t').map(escape).collect();
    Ok(writeln!(io::stdout(), "{}", fields.join("\t"))?)
}

/// Prints one line to stderr, without the prefix of a log line.
pub(super) fn notice(text: &str) {
    // A closed stderr must not change the result of the script.
    let _ = writeln!(io::stderr(), "{}", escape(text));
}

/// Prints rows below the titles of `columns`, each of which has a minimum width.
pub(super) fn table(columns: &[(&str, usize)], rows: &[Vec<String>]) -> Result<(), CommandError> {
    let widest = |at: usize| rows.iter().map(|row| row[at].chars().count()).max().unwrap_or(0);
    let widths: Vec<usize> = columns.iter().enumerate().map(|(at, (_, width))| widest(at).max(*width)).collect();
    let titles: Vec<String> = columns.iter().map(|(title, _)| (*title).to_owned()).collect();
    for row in [&titles].into_iter().chain(rows) {
        let pad = |(cell, width): (&String, &usize)| {
            format!("{cell}{}", " ".repeat(width.saturating_sub(cell.chars().count())))
        };
        line(row.iter().zip(&widths).map(pad).collect::<Vec<_>>().join(" ").trim_end_matches(' '))?;
    }
    Ok(())
}

/// Joins broker ids or partition indexes by commas.
pub(super) fn numbers(numbers: &[i32]) -> String {
    numbers.iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}

/// Formats an id as Kafka does.
pub(super) fn uuid(bytes: [u8; 16]) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}
