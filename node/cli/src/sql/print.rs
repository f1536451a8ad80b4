//! Prints the results of statements as aligned tables or as JSON.

use std::io::{self, Write as _};

use tidelog_schemas::Value;
use tidelog_sql_client::{Block, Column, Event, Row};
use tidelog_text::escape;
use unicode_width::UnicodeWidthStr as _;

use crate::client::print_json;
use crate::{log, output};

/// A longer cell does not widen its column.
const COLUMN_WIDTH_MAX: usize = 80;
/// The most rows that wait, so that they can be aligned with each other.
const PENDING_ROWS_MAX: usize = 1_000;

/// A table whose rows arrive over time.
struct Grid {
    /// Each heading, and whether the column has numbers.
    headings: Vec<(String, bool)>,
    /// Empty until the headings have been printed.
    widths: Vec<usize>,
    pending: Vec<Vec<String>>,
}

impl Grid {
    fn new(headings: impl Iterator<Item = (String, bool)>) -> Self {
        let headings = headings.map(|(name, is_number)| (escape(&name).into_owned(), is_number)).collect();
        Self { headings, widths: Vec::new(), pending: Vec::new() }
    }

    fn push(&mut self, cells: &[String]) {
        self.pending.push(cells.iter().map(|cell| escape(cell).into_owned()).collect());
    }

    /// Prints the waiting rows. If they need wider columns, it prints the headings again.
    fn print(&mut self, out: &mut impl io::Write) -> io::Result<()> {
        let names: Vec<String> = self.headings.iter().map(|(name, _)| name.clone()).collect();
        let width = |column: usize| {
            let cells = self.pending.iter().chain([&names]).filter_map(|row| row.get(column));
            let widths = cells.map(|cell| cell.width().min(COLUMN_WIDTH_MAX));
            widths.chain(self.widths.get(column).copied()).max().unwrap_or(0)
        };
        let widths: Vec<usize> = (0..names.len()).map(width).collect();
        if widths != self.widths {
            if !self.widths.is_empty() {
                writeln!(out)?;
            }
            self.widths = widths;
            writeln!(out, "{}", self.line(&names))?;
            writeln!(out, "{}", self.widths.iter().map(|width| "-".repeat(*width)).collect::<Vec<_>>().join("-+-"))?;
        }
        std::mem::take(&mut self.pending).iter().try_for_each(|row| writeln!(out, "{}", self.line(row)))
    }

    fn line(&self, cells: &[String]) -> String {
        let padded = cells.iter().zip(&self.widths).zip(&self.headings).map(|((cell, width), (_, is_number))| {
            let padding = " ".repeat(width.saturating_sub(cell.width()));
            if *is_number { padding + cell } else { format!("{cell}{padding}") }
        });
        padded.collect::<Vec<_>>().join(" | ").trim_end_matches(' ').to_owned()
    }
}

/// Prints the events of one statement. Notices go to stderr.
#[derive(Default)]
pub(super) struct Printer {
    is_json: bool,
    /// Whether stdout ends with a table of an earlier statement, so that a blank line must come next.
    follows_table: bool,
    columns: Vec<Column>,
    grid: Option<Grid>,
    is_pull: bool,
    rows: u64,
}

impl Printer {
    pub(super) fn new(is_json: bool, follows_table: bool) -> Self {
        Self { is_json, follows_table, ..Self::default() }
    }

    /// Whether rows of a push query are waiting. Those of a pull query wait for its end.
    pub(super) fn has_live_rows(&self) -> bool {
        !self.is_pull && self.grid.as_ref().is_some_and(|grid| !grid.pending.is_empty())
    }

    pub(super) fn print(&mut self, event: Event) -> io::Result<()> {
        let mut out = output::stdout();
        if matches!(event, Event::Entity(_) | Event::Header { .. }) && std::mem::take(&mut self.follows_table) {
            writeln!(out)?;
        }
        match event {
            Event::Entity(entity) if self.is_json => print_json(&mut out, &entity)?,
            Event::Entity(entity) => {
                let blocks = Block::of(&entity);
                self.follows_table = !matches!(blocks[..], [Block::Text(_)]);
                print_blocks(&mut out, blocks)?;
            }
            Event::Header { columns, is_pull } => {
                if !self.is_json && !columns.is_empty() {
                    self.grid = Some(Grid::new(columns.iter().map(|column| (column.name.clone(), column.is_number))));
                }
                self.columns = columns;
                self.is_pull = is_pull;
            }
            Event::Row(row) => match &mut self.grid {
                Some(grid) => {
                    self.rows += 1;
                    grid.push(&row.cells(&self.columns));
                    if grid.pending.len() >= PENDING_ROWS_MAX {
                        grid.print(&mut out)?;
                    }
                }
                None => writeln!(out, "{}", to_json(row, &self.columns))?,
            },
            Event::Text(text) if self.is_json => print_json(&mut out, &serde_json::json!({"text": text}))?,
            Event::Text(text) => writeln!(out, "{text}")?,
            Event::Notice(notice) => log::report_notice(&notice),
            Event::Progress | Event::Failed(_) => {}
        }
        out.flush()
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        let mut out = output::stdout();
        if let Some(grid) = self.grid.as_mut().filter(|grid| !grid.pending.is_empty()) {
            grid.print(&mut out)?;
        }
        out.flush()
    }

    /// Ends the table of a query. Returns whether stdout now ends with a table.
    pub(super) fn finish(self) -> io::Result<bool> {
        let Some(mut grid) = self.grid else { return Ok(self.follows_table) };
        let mut out = output::stdout();
        grid.print(&mut out)?;
        writeln!(out, "({} {})", self.rows, if self.rows == 1 { "row" } else { "rows" })?;
        out.flush().map(|()| true)
    }
}

fn to_json(row: Row, columns: &[Column]) -> Value {
    let members = columns.iter().map(|column| column.name.as_str().into()).zip(row.values);
    Value::Object(members.chain(row.is_tombstone.then(|| ("@tombstone".into(), Value::Bool(true)))).collect())
}

fn print_blocks(out: &mut impl io::Write, mut blocks: Vec<Block>) -> io::Result<()> {
    blocks.retain(|block| !matches!(block, Block::Text(text) if text.is_empty()));
    for (index, block) in blocks.into_iter().enumerate() {
        if index > 0 {
            writeln!(out)?;
        }
        match block {
            Block::Text(text) => text.lines().try_for_each(|line| writeln!(out, "{}", line.replace('\t', "    ")))?,
            Block::Facts(facts) => {
                let width = facts.iter().map(|(label, _)| label.len()).max().unwrap_or(0);
                facts.iter().try_for_each(|(label, value)| writeln!(out, "{label:width$} : {value}"))?;
            }
            Block::Table(table) => {
                let heading = |name: &&str| (name.trim_start_matches('#').to_owned(), name.starts_with('#'));
                let mut grid = Grid::new(table.headings.iter().map(heading));
                table.rows.iter().for_each(|row| grid.push(row));
                grid.print(out)?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned_by_their_width_on_a_terminal_and_grow_for_later_rows() {
        let mut grid = Grid::new([("NAME".to_owned(), false), ("N".to_owned(), true)].into_iter());
        let mut out = Vec::new();
        for batch in [&[["潮汐", "7"], ["a\n", "12"]][..], &[["b", "3"]], &[["c", "100"]]] {
            batch.iter().for_each(|row| grid.push(&row.map(str::to_owned)));
            grid.print(&mut out).expect("a Vec accepts writes");
        }
        let expected = "NAME |  N\n-----+---\n潮汐 |  7\na\\n  | 12\nb    |  3\n\nNAME |   N\n-----+----\nc    | 100\n";
        assert_eq!(String::from_utf8_lossy(&out), expected);
    }
}
