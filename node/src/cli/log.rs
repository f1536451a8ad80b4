//! The log on stderr: its filter and its two formats.

use std::io::{self, IsTerminal, Write as _};
use std::sync::OnceLock;

use clap::ValueEnum;
use tracing::Level;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};

/// The format of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum)]
#[non_exhaustive]
pub enum LogFormat {
    /// Write lines for people to read
    #[default]
    Text,
    /// Write one JSON object per line
    Json,
}

/// The format of this process's log, once it has started.
static FORMAT: OnceLock<LogFormat> = OnceLock::new();

const EXPECTED: &str = "use off, error, warn, info, debug or trace, optionally per module: warn,tidelog::net=debug";

/// Validates the value of `--log`.
pub(super) fn parse_filter(text: &str) -> Result<String, String> {
    EnvFilter::try_new(text).map(|_| text.to_owned()).map_err(|error| format!("{error}: {EXPECTED}"))
}

/// Returns a word of the filter that is neither a level nor one of tidelog's modules. `EnvFilter` takes any bare word
/// for a module name, so a misspelled level disables the log.
fn unknown_word(filter: &str) -> Option<&str> {
    let is_known = |word: &str| word.starts_with("tidelog") || word.contains(['=', ':', '[', ']']);
    filter.split(',').find(|word| !is_known(word) && word.parse::<LevelFilter>().is_err())
}

/// Starts the log. If this process already has a `tracing` subscriber, that one stays in place.
pub(super) fn start(filter: &str, format: LogFormat) {
    let builder = tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::new(filter))
        .with_writer(io::stderr)
        // Reporting a failed log write on stderr would fail too, and panic. A full log disk must not stop the broker.
        .log_internal_errors(false);
    let started = match format {
        LogFormat::Text => builder.with_ansi(io::stderr().is_terminal()).try_init(),
        LogFormat::Json => builder.json().flatten_event(true).try_init(),
    };
    if started.is_ok() && FORMAT.set(format).is_ok() && is_json() {
        std::panic::set_hook(Box::new(|panic| {
            let thread = std::thread::current();
            let backtrace = std::backtrace::Backtrace::capture();
            report_error(&format!("thread {} {panic}\nbacktrace: {backtrace}", thread.name().unwrap_or("<unnamed>")));
        }));
    }
    if let Some(word) = unknown_word(filter) {
        report(Level::WARN, &format!("\"{word}\" is not a log level, so it selects a module of that name; {EXPECTED}"));
    }
}

/// Whether every line on stderr must be a JSON object.
pub(super) fn is_json() -> bool {
    FORMAT.get() == Some(&LogFormat::Json)
}

/// Prints an error to stderr in the format of the log, whatever the filter is.
pub(super) fn report_error(message: &str) {
    report(Level::ERROR, message);
}

fn report(level: Level, message: &str) {
    let line = if is_json() { json_line(level, message) } else { format!("tidelog: {message}\n") };
    // If stderr cannot be written, the exit status still reports the failure.
    let _ = io::stderr().write_all(line.as_bytes());
}

/// Formats a message like a line of the JSON log.
pub(super) fn json_line(level: Level, message: &str) -> String {
    let mut timestamp = String::new();
    SystemTime.format_time(&mut Writer::new(&mut timestamp)).expect("writing to a String cannot fail");
    let level = level.as_str();
    format!(
        "{}\n",
        serde_json::json!({ "timestamp": timestamp, "level": level, "message": message, "target": "tidelog" })
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_accepts_levels_and_modules() {
        for filter in ["off", "WARN", "3", "tidelog", "warn,tidelog::net", "info,ureq=debug", "[span]=debug", "info,"] {
            assert_eq!(parse_filter(filter).as_deref(), Ok(filter));
            assert_eq!(unknown_word(filter), None);
        }
    }

    #[test]
    fn unknown_levels_are_found() {
        assert_eq!(["verbose", "info,verbose"].map(unknown_word), [Some("verbose"); 2]);
        assert!(parse_filter("tidelog::net=verbose").is_err_and(|error| error.contains("use off, error")));
    }
}
