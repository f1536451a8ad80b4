//! Output that does not panic. If stdout is closed or full, the run shuts down cleanly.

use std::fmt;
use std::io::{self, Write};
use std::sync::OnceLock;

/// The exit code for a closed stdout. It matches what a shell reports for death by SIGPIPE.
pub const UNREAD: u8 = 141;

static STDOUT_ERROR: OnceLock<io::Error> = OnceLock::new();

/// Prints a line to stdout. After a write fails, [`lost`] returns the error and further lines are dropped.
pub fn print(line: impl fmt::Display) {
    if STDOUT_ERROR.get().is_none()
        && let Err(error) = writeln!(io::stdout(), "{line}")
    {
        STDOUT_ERROR.get_or_init(|| error);
    }
}

/// Prints an error message to stderr, ignoring write errors.
pub fn print_error(message: impl fmt::Display) {
    let _ = writeln!(io::stderr(), "tidelog-jepsen: {message}");
}

/// Returns the first error from writing to stdout, if any.
pub fn lost() -> Option<&'static io::Error> {
    STDOUT_ERROR.get()
}
