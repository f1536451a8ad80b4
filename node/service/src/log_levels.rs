//! The log levels of this process, which can change while it runs.
//!
//! A logger is a Rust module path such as `tidelog::connect`, or `root` for all others. The class names of Kafka
//! Connect and its connectors are aliases of `tidelog::connect`, so that existing scripts have an effect.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::{EnvFilter, Registry, reload};

const ROOT: &str = "root";
/// Logs each request of a client at level DEBUG. As in Kafka's own configuration, it does not follow the root logger.
pub const REQUESTS: &str = "kafka.request.logger";
const CONNECT: &str = "tidelog::connect";

/// The Java packages whose work `tidelog::connect` does.
const CONNECT_PACKAGES: [&str; 3] = ["org.apache.kafka.connect", "io.confluent", "io.aiven"];

/// Bounds the memory that requests can take.
const LOGGERS_MAX: usize = 1_000;
const NAME_BYTES_MAX: usize = 256;

static LEVELS: OnceLock<Mutex<LogLevels>> = OnceLock::new();

/// The level of one logger.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Logger {
    pub level: LevelFilter,
    /// When the level was changed, in milliseconds since the Unix epoch. `None` for a level from `--log`.
    pub last_modified: Option<i64>,
}

/// The reason that a logger cannot be created.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LoggerError {
    #[error("the logger name is longer than {NAME_BYTES_MAX} bytes: use root, or a module such as {CONNECT}")]
    NameTooLong,
    #[error("there are already {LOGGERS_MAX} loggers: set the level of an existing one")]
    TooMany,
}

/// The loggers that have a level of their own, and the filter that applies them.
pub struct LogLevels {
    loggers: BTreeMap<String, Logger>,
    /// The level of [`REQUESTS`], or `None` for that of the root logger.
    requests: Option<LevelFilter>,
    /// The directives of `--log` that select spans or fields. They never change.
    span_directives: Vec<String>,
    filter: reload::Handle<EnvFilter, Registry>,
}

impl LogLevels {
    /// Returns the filter for a value of `--log`.
    pub fn filter(directives: &str) -> EnvFilter {
        // A later directive for the same target replaces an earlier one.
        EnvFilter::new(format!("{REQUESTS}=warn,{directives}"))
    }

    /// Parses the value of `--log`, from which `filter` was built.
    pub fn new(directives: &str, filter: reload::Handle<EnvFilter, Registry>) -> Self {
        let requests = Some(LevelFilter::WARN);
        let mut levels = Self { loggers: BTreeMap::new(), requests, span_directives: Vec::new(), filter };
        for directive in [LevelFilter::OFF.to_string().as_str()].into_iter().chain(directives.split(',')) {
            let (name, level) = match directive.rsplit_once('=') {
                _ if directive.is_empty() => continue,
                _ if directive.contains(['[', ']']) => {
                    levels.span_directives.push(directive.to_owned());
                    continue;
                }
                Some((name, level)) => (name, level.parse().unwrap_or(LevelFilter::TRACE)),
                None => directive.parse().map_or((directive, LevelFilter::TRACE), |level| (ROOT, level)),
            };
            levels.loggers.insert(name.to_owned(), Logger { level, last_modified: None });
        }
        levels.requests = levels.loggers.remove(REQUESTS).map(|logger| logger.level).or(requests);
        levels
    }

    /// Makes these the levels of the process. Only the first call has an effect.
    pub fn install(self) {
        LEVELS.get_or_init(|| Mutex::new(self));
    }

    /// Returns the levels of the process, or `None` if a program that embeds tidelog has set up its own log.
    pub fn current() -> Option<MutexGuard<'static, Self>> {
        LEVELS.get().map(|levels| levels.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub fn all(&self) -> &BTreeMap<String, Logger> {
        &self.loggers
    }

    /// Returns a logger's own level, or the one that it inherits. Returns `None` if nothing logs under that name.
    pub fn get(&self, name: &str) -> Option<Logger> {
        if let Some(logger) = self.loggers.get(name) {
            return Some(*logger);
        }
        let module = module_of(name).filter(|module| module == ROOT || contains("tidelog", module))?;
        let ancestors = self.loggers.iter().filter(|(other, _)| *other != ROOT && contains(other, &module));
        ancestors.map(|(_, logger)| logger).next_back().or(self.loggers.get(ROOT)).copied()
    }

    /// Sets the level of a logger and of those below it. Returns their names in ascending order.
    pub fn set(&mut self, name: &str, logger: Logger) -> Result<Vec<String>, LoggerError> {
        let name = if name.eq_ignore_ascii_case(ROOT) { ROOT } else { name };
        if name.len() > NAME_BYTES_MAX {
            return Err(LoggerError::NameTooLong);
        }
        if self.loggers.len() >= LOGGERS_MAX && !self.loggers.contains_key(name) {
            return Err(LoggerError::TooMany);
        }
        let module = module_of(name).unwrap_or_else(|| name.to_owned());
        self.loggers.extend([(name.to_owned(), logger), (module.clone(), logger)]);
        let mut changed = Vec::new();
        for (other, current) in &mut self.loggers {
            if contains(name, other) || module_of(other).is_some_and(|other| contains(&module, &other)) {
                *current = logger;
                changed.push(other.clone());
            }
        }
        self.reload();
        Ok(changed)
    }

    /// Lists the modules that have a level of their own, in the form of the broker's option `log_level`.
    pub fn for_broker(&self) -> String {
        let modules = self.loggers.iter().filter(|(name, _)| is_module(name));
        let levels =
            modules.map(|(name, logger)| (name.as_str(), logger.level)).chain(self.requests.map(|it| (REQUESTS, it)));
        levels
            .map(|(name, level)| format!("{}={}", name.replace("::", "."), level.to_string().to_uppercase()))
            .collect::<Vec<_>>()
            .join(",")
    }

    fn reload(&self) {
        let requests = self.requests.map(|level| format!(",{REQUESTS}={level}")).unwrap_or_default();
        // Fails only if the subscriber is gone, and then nothing is logged anyway.
        let _ = self.filter.reload(EnvFilter::new(self.directives() + &requests));
    }

    fn directives(&self) -> String {
        let modules = self.loggers.iter().filter(|(name, _)| is_module(name));
        let modules = modules.map(|(name, Logger { level, .. })| match name.as_str() {
            ROOT => level.to_string(),
            _ => format!("{name}={level}"),
        });
        modules.chain(self.span_directives.iter().cloned()).collect::<Vec<_>>().join(",")
    }
}

/// Sets or removes the level of a broker's logger. Unlike with [`LogLevels::set`], those below it keep their own levels.
pub fn set_own_level(name: &str, level: Option<&str>) {
    let Some(mut levels) = LogLevels::current() else { return };
    // Of Log4j's levels, only FATAL has no counterpart.
    let filter = level.map(|level| level.parse().unwrap_or(LevelFilter::ERROR));
    let module = name.replace('.', "::");
    match filter {
        _ if name == REQUESTS => levels.requests = filter,
        Some(level) => _ = levels.loggers.insert(module, Logger { level, last_modified: None }),
        None => _ = levels.loggers.remove(&module),
    }
    levels.reload();
    crate::warn!("set the log level of {name} to {}", level.unwrap_or("that of its parent"));
}

fn is_module(name: &str) -> bool {
    let is_identifier = |part: &str| {
        part.starts_with(|it: char| it.is_ascii_alphabetic())
            && part.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_')
    };
    name.split("::").all(is_identifier)
}

/// Returns the module that a logger name refers to, if any.
fn module_of(name: &str) -> Option<String> {
    if name.eq_ignore_ascii_case(ROOT) {
        Some(ROOT.to_owned())
    } else if CONNECT_PACKAGES.iter().any(|package| contains(package, name) || contains(name, package)) {
        Some(CONNECT.to_owned())
    } else if contains("tidelog", name) {
        Some(name.replace('.', "::")).filter(|module| is_module(module))
    } else {
        is_module(name).then(|| name.to_owned())
    }
}

/// Returns whether `name` is `ancestor` or a logger below it.
fn contains(ancestor: &str, name: &str) -> bool {
    ancestor == ROOT || name.strip_prefix(ancestor).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', ':']))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEBUG: Logger = Logger { level: LevelFilter::DEBUG, last_modified: Some(1) };

    fn levels(directives: &str) -> LogLevels {
        LogLevels::new(directives, reload::Layer::new(EnvFilter::new(directives)).1)
    }

    #[test]
    fn logger_inherits_the_level_of_its_nearest_ancestor() {
        let levels = levels("warn,tidelog::net=info,tidelog::net::reader");
        let level = |name| levels.get(name).map(|logger| logger.level);
        assert_eq!(["ROOT", "org.apache.kafka.connect.runtime"].map(level), [Some(LevelFilter::WARN); 2]);
        assert_eq!(["tidelog::net::writer", "tidelog.net"].map(level), [Some(LevelFilter::INFO); 2]);
        assert_eq!(["tidelog::net::reader", "io.debezium", "other"].map(level), [Some(LevelFilter::TRACE), None, None]);
    }

    #[test]
    fn level_applies_to_descendants_and_java_names_select_connect() {
        let mut levels = levels("info,tidelog::net=warn,[span]=trace");
        let java = "org.apache.kafka.connect.runtime.Worker";
        assert_eq!(levels.set(java, DEBUG), Ok(vec![java.to_owned(), CONNECT.to_owned()]));
        assert_eq!(levels.set("a=trace,b", DEBUG), Ok(vec!["a=trace,b".to_owned()]));
        assert_eq!(levels.directives(), "info,tidelog::connect=debug,tidelog::net=warn,[span]=trace");
        assert_eq!(levels.set("Root", DEBUG).map(|changed| changed.len()), Ok(5));
        assert_eq!(levels.directives(), "debug,tidelog::connect=debug,tidelog::net=debug,[span]=trace");
    }
}
