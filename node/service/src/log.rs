//! Logging macros whose targets do not depend on the crate that a module is in.
//!
//! Operators name targets in `--log` and `/admin/loggers`, so a target is always a path below `tidelog`: the module
//! `tidelog_server::net` logs as `tidelog::net`. Use these macros in place of those of `tracing`.

pub use tracing;

/// The part of a module path that is replaced, and its replacement. The first match counts. Any other crate
/// keeps its name.
const PREFIXES: [(&str, &str); 9] = [
    ("tidelog_cli", "tidelog::cli"),
    ("tidelog_service", "tidelog"),
    ("tidelog_server", "tidelog"),
    ("tidelog_worker", "tidelog"),
    ("tidelog_console", "tidelog::console"),
    ("tidelog_rest_server::proxy", "tidelog::proxy"),
    ("tidelog_rest_server::registry", "tidelog::registry"),
    ("tidelog_rest_server", "tidelog::rest"),
    ("tidelog_sql_server", "tidelog::sql"),
];

/// A log target that is computed at compile time.
pub struct Target {
    bytes: [u8; 64],
    length: usize,
}

impl Target {
    pub const fn of(module: &str) -> Self {
        let empty = Self { bytes: [0; 64], length: 0 };
        let mut index = 0;
        while index < PREFIXES.len() {
            let (prefix, replacement) = PREFIXES[index];
            if let Some((start, rest)) = module.as_bytes().split_at_checked(prefix.len())
                && start.eq_ignore_ascii_case(prefix.as_bytes())
            {
                return empty.append(replacement.as_bytes()).append(rest);
            }
            index += 1;
        }
        empty.append(module.as_bytes())
    }

    const fn append(mut self, bytes: &[u8]) -> Self {
        self.bytes.split_at_mut(self.length).1.split_at_mut(bytes.len()).0.copy_from_slice(bytes);
        self.length += bytes.len();
        self
    }

    pub const fn as_str(&self) -> &str {
        match str::from_utf8(self.bytes.split_at(self.length).0) {
            Ok(target) => target,
            Err(_) => panic!("a module path is UTF-8"),
        }
    }
}

#[macro_export]
macro_rules! event {
    ($level:ident, $($event:tt)+) => {{
        const TARGET: &str = $crate::log::Target::of(module_path!()).as_str();
        $crate::log::tracing::$level!(target: TARGET, $($event)+)
    }};
}

/// Logs at level ERROR, with the arguments of [`tracing::error`].
#[macro_export]
macro_rules! error {
    ($($event:tt)+) => { $crate::event!(error, $($event)+) };
}

/// Logs at level WARN, with the arguments of [`tracing::warn`].
#[macro_export]
macro_rules! warn {
    ($($event:tt)+) => { $crate::event!(warn, $($event)+) };
}

/// Logs at level INFO, with the arguments of [`tracing::info`].
#[macro_export]
macro_rules! info {
    ($($event:tt)+) => { $crate::event!(info, $($event)+) };
}

/// Logs at level DEBUG, with the arguments of [`tracing::debug`].
#[macro_export]
macro_rules! debug {
    ($($event:tt)+) => { $crate::event!(debug, $($event)+) };
}

/// Logs at level TRACE, with the arguments of [`tracing::trace`].
#[macro_export]
macro_rules! trace {
    ($($event:tt)+) => { $crate::event!(trace, $($event)+) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_are_paths_below_tidelog() {
        for (module, target) in [
            ("tidelog_server::net::reader", "tidelog::net::reader"),
            ("tidelog_service::net::acceptor", "tidelog::net::acceptor"),
            ("tidelog_worker::connect", "tidelog::connect"),
            ("tidelog_console::sessions", "tidelog::console::sessions"),
            ("tidelog_rest_server::proxy::port", "tidelog::proxy::port"),
            ("tidelog_rest_server::config", "tidelog::rest::config"),
            ("tidelog_cli::node", "tidelog::cli::node"),
            ("tidelog::cli", "tidelog::cli"),
        ] {
            assert_eq!(Target::of(module).as_str(), target);
        }
    }
}
