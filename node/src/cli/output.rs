//! Output that contains text from brokers, workers and other clients.

use std::fmt;
use std::io::{self, BufWriter, StdoutLock, Write};

use tidelog_text::escape;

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
    let rows: Vec<[String; N]> = [header.map(str::to_owned)].into_iter().chain(rows).collect();
    let width = |at: usize| rows.iter().map(|row| row[at].chars().count().min(COLUMN_WIDTH_MAX)).max().unwrap_or(0);
    let widths: [usize; N] = std::array::from_fn(width);
    rows.iter().try_for_each(|row| {
        let line: String = row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}  ")).collect();
        writeln!(out, "{}", line.trim_end_matches(' '))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_writeln_prints_one_line() {
        let (mut out, name) = (Escaping(Vec::new()), "a\u{1b}[2J\n");
        writeln!(out, "{name}{name}").expect("a Vec accepts writes");
        assert_eq!(String::from_utf8_lossy(&out.0), "a\\u001b[2J\\na\\u001b[2J\\n\n");
    }
}
