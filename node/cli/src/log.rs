//! The log on stderr: its filter and its two formats.
//!
//! One event is one line. Events quote text from records, clients and servers, so their control characters are escaped.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::fmt;
use std::io::{self, IsTerminal, Write as _};
use std::panic::PanicHookInfo;
use std::sync::OnceLock;

use clap::ValueEnum;
use tidelog_text::escape;
use tracing::Level;
use tracing::field::Field;
use tracing_subscriber::field::MakeExt as _;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::format::{Writer, debug_fn};
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, reload};

use super::output::Escaping;
use tidelog_service::log_levels::LogLevels;

/// The format of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum)]
pub(crate) enum LogFormat {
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
pub(super) fn start(directives: &str, format: LogFormat) {
    let (filter, handle) = reload::Layer::new(LogLevels::filter(directives));
    let registry = tracing_subscriber::registry().with(filter);
    // Reporting a failed log write on stderr would fail too, and panic. A full log disk must not stop the broker.
    let layer = tracing_subscriber::fmt::layer().log_internal_errors(false);
    let started = match format {
        // Only the fields are escaped, because the colours of the other parts are control sequences.
        LogFormat::Text => {
            let layer = layer.fmt_fields(debug_fn(write_field).delimited(" ")).with_ansi(io::stderr().is_terminal());
            registry.with(layer.with_writer(io::stderr)).try_init()
        }
        LogFormat::Json => {
            registry.with(layer.json().flatten_event(true).with_writer(|| Escaping(io::stderr()))).try_init()
        }
    };
    if started.is_ok() && FORMAT.set(format).is_ok() {
        LogLevels::new(directives, handle).install();
        std::panic::set_hook(Box::new(report_panic));
    }
    if let Some(word) = unknown_word(directives) {
        report(Level::WARN, &format!("\"{word}\" is not a log level, so it selects a module of that name; {EXPECTED}"));
    }
}

fn write_field(writer: &mut Writer<'_>, field: &Field, value: &dyn fmt::Debug) -> fmt::Result {
    let value = format!("{value:?}");
    match field.name() {
        "message" => writer.write_str(&escape(&value)),
        name => write!(writer, "{name}={}", escape(&value)),
    }
}

/// Reports a panic as one event, because its message may quote a record.
fn report_panic(panic: &PanicHookInfo<'_>) {
    let (thread, backtrace) = (std::thread::current(), Backtrace::capture());
    let message = format!("thread {} {panic}", thread.name().unwrap_or("<unnamed>"));
    if is_json() {
        return report_error(&format!("{message}\nbacktrace: {backtrace}"));
    }
    report_error(&message);
    if backtrace.status() == BacktraceStatus::Captured {
        let _ = writeln!(io::stderr(), "{backtrace}");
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

/// Like [`report_error`], for a warning or a hint.
pub(super) fn report_notice(message: &str) {
    report(Level::WARN, message);
}

fn report(level: Level, message: &str) {
    let line = if is_json() { json_line(level, message) } else { format!("tidelog: {message}\n") };
    // If stderr cannot be written, the exit status still reports the failure.
    let _ = Escaping(io::stderr()).write_all(line.as_bytes());
}

/// Formats a message like a line of the JSON log.
pub(super) fn json_line(level: Level, message: &str) -> String {
    let mut timestamp = String::new();
    SystemTime.format_time(&mut Writer::new(&mut timestamp)).expect("writing to a String cannot fail");
    let level = level.as_str();
    let event = serde_json::json!({ "timestamp": timestamp, "level": level, "message": message, "target": "tidelog" });
    format!("{}\n", escape(&event.to_string()))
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
