//! Output that contains text from brokers, workers and other clients.

use std::fmt;
use std::io::{self, BufWriter, StdoutLock, Write};

use tidelog_text::escape;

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
