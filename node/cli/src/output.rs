//! Output that contains text from brokers, workers and other clients.

use std::fmt;
use std::io::{self, BufWriter, IsTerminal as _, StdoutLock, Write};

use tidelog_text::escape;
use unicode_width::UnicodeWidthStr as _;

/// A longer cell does not widen its column, so that one entry of an index cannot make all rows long.
const COLUMN_WIDTH_MAX: usize = 64;

/// A writer that escapes the control characters in each `write!` or `writeln!`, except for the final line feed. A name
/// or message therefore cannot add a line or control the terminal.
pub(super) struct Escaping<W>(pub(super) W);

impl<W: Write> Write for Escaping<W> {
    /// Escapes `bytes` as one piece of text.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(bytes);
        let (line, end) = text.strip_suffix('\n').map_or((&*text, ""), |line| (line, "\n"));
        // A single write keeps the lines of concurrent threads apart.
        self.0.write_all([&*escape(line), end].concat().as_bytes())?;
        Ok(bytes.len())
    }

    fn write_fmt(&mut self, arguments: fmt::Arguments<'_>) -> io::Result<()> {
        self.write_all(arguments.to_string().as_bytes())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Returns buffered stdout for a command's results. Only `tidelog consume` writes raw bytes.
pub(super) fn stdout() -> Escaping<BufWriter<StdoutLock<'static>>> {
    Escaping(BufWriter::new(io::stdout().lock()))
}

/// Prints rows in aligned columns, below a header.
pub(super) fn print_table<const N: usize>(
    out: &mut impl Write,
    header: [&str; N],
    rows: Vec<[String; N]>,
) -> io::Result<()> {
    let escaped = rows.into_iter().map(|row| row.map(|cell| escape(&cell).into_owned()));
    let rows: Vec<[String; N]> = [header.map(str::to_owned)].into_iter().chain(escaped).collect();
    let width = |at: usize| rows.iter().map(|row| row[at].width().min(COLUMN_WIDTH_MAX)).max().unwrap_or(0);
    let widths: [usize; N] = std::array::from_fn(width);
    let pad = |(cell, width): (&String, usize)| format!("{cell}{}  ", " ".repeat(width.saturating_sub(cell.width())));
    rows.iter().try_for_each(|row| {
        let line: String = row.iter().zip(widths).map(pad).collect();
        writeln!(out, "{}", line.trim_end_matches(' '))
    })
}

/// Whether stdout is a terminal. Other readers may be scripts, which depend on the released lines.
pub(super) fn is_terminal() -> bool {
    io::stdout().is_terminal()
}

/// Results that a terminal shows as a table, and that any other reader gets as plain lines.
pub(super) struct Rows<const N: usize> {
    header: [&'static str; N],
    lines: Vec<String>,
    cells: Vec<[String; N]>,
}

impl<const N: usize> Rows<N> {
    pub(super) fn new(header: [&'static str; N]) -> Self {
        Self { header, lines: Vec::new(), cells: Vec::new() }
    }

    /// Adds a result in both of its forms.
    pub(super) fn push(&mut self, line: String, cells: [&dyn fmt::Display; N]) {
        self.lines.push(line);
        self.cells.push(cells.map(|cell| cell.to_string()));
    }

    /// Prints nothing if there are no results.
    pub(super) fn print(self, out: &mut impl Write) -> io::Result<()> {
        if is_terminal() && !self.cells.is_empty() {
            return print_table(out, self.header, self.cells);
        }
        self.lines.iter().try_for_each(|line| writeln!(out, "{line}"))
    }
}

pub(super) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned_by_the_width_on_screen() {
        let rows = ["注文", "a\nbc"].map(|name| [name.to_owned(), "1".to_owned()]);
        let mut out = Vec::new();
        print_table(&mut out, ["ID", "LAG"], rows.to_vec()).expect("a Vec accepts writes");
        assert_eq!(String::from_utf8_lossy(&out), "ID     LAG\n注文   1\na\\nbc  1\n");
    }

    #[test]
    fn each_writeln_prints_one_line() {
        let (mut out, name) = (Escaping(Vec::new()), "a\u{1b}[2J\n");
        writeln!(out, "{name}{name}").expect("a Vec accepts writes");
        assert_eq!(String::from_utf8_lossy(&out.0), "a\\u001b[2J\\na\\u001b[2J\\n\n");
    }
}
