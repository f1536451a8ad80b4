//! The temporary directory of a test case, and the processes that its checks start.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use tempfile::TempDir;
use tidelog_connect::{Settings, SourceOffsets, WorkerConfig};
use tidelog_sdk::protocol::TestCase;
use tidelog_service::warn;
use tidelog_spi::contract::{FromConnector, ToConnector};
use tokio::time::{Instant, timeout_at};

use tidelog_service::host::random;
use tidelog_worker::connect::plugin::{self, Attempt, Failure, PluginConnector};

/// The number of a plugin's log lines that are shown with a failure.
const LINES_MAX: usize = 20;
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The reason why a check has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum CheckError {
    #[error(transparent)]
    Plugin(#[from] Failure),
    #[error("could not use {0} ({1})")]
    File(PathBuf, io::Error),
    #[error("{0}")]
    Unmet(String),
}

pub(super) type CheckResult<T> = Result<T, CheckError>;

/// Fails a check unless `condition` holds.
pub(super) fn require(condition: bool, why: impl FnOnce() -> String) -> CheckResult<()> {
    if condition { Ok(()) } else { Err(CheckError::Unmet(why())) }
}

/// One test case of the manifest.
pub(super) struct Case<'a> {
    pub(super) test: &'a TestCase,
    pub(super) connector: PluginConnector,
    /// The topic that a sink's records come from.
    pub(super) topic: String,
    pub(super) timeout: Duration,
    root: TempDir,
    /// The directory that `${tmp}` stands for. It is inside `root`, which only this user can enter.
    pub(super) tmp: PathBuf,
    lines: RefCell<VecDeque<String>>,
    /// The distinct warnings of the plugin and of the checks, which are shown even if all checks pass.
    warnings: RefCell<Vec<String>>,
}

impl<'a> Case<'a> {
    /// Checks the test's config as a worker would.
    pub(super) fn new(worker: &WorkerConfig, class: &str, test: &'a TestCase, timeout: Duration) -> CheckResult<Self> {
        let root = tempfile::Builder::new()
            .prefix("tidelog-plugin-test-")
            .permissions(fs::Permissions::from_mode(0o700))
            .tempdir();
        let root = root.map_err(|error| CheckError::File(std::env::temp_dir(), error))?;
        let tmp = root.path().join("tmp");
        let mut settings = Settings::default();
        settings.set("name", "test");
        let is_sink = worker.registry().descriptor(class).is_some_and(|descriptor| descriptor.is_sink());
        if is_sink && !test.config.contains_key("topics.regex") {
            settings.set("topics", "test");
        }
        test.config_in(&tmp).iter().for_each(|(key, value)| settings.set(key, value));
        settings.set("connector.class", class);
        let (config, notes) = worker.read_connector(&settings).map_err(CheckError::Unmet)?;
        notes.iter().for_each(|note| warn!("{note}"));
        let connector = config.builtin.downcast_ref().cloned().expect("the plugin has registered this class");
        let topic = config.topics.first().map_or("test", String::as_str).to_owned();
        Ok(Self { test, connector, topic, timeout, root, tmp, lines: RefCell::default(), warnings: RefCell::default() })
    }

    /// Empties the temporary directory, and creates the test's files in it.
    pub(super) fn reset(&self) -> CheckResult<()> {
        let create = || {
            if self.tmp.exists() {
                // A process that was just killed may still write, so the old files are only moved aside.
                fs::rename(&self.tmp, self.root.path().join(format!("{:016x}", u64::from_ne_bytes(random()))))?;
            }
            fs::create_dir(&self.tmp)?;
            self.test.files.iter().try_for_each(|(name, text)| {
                let path = self.tmp.join(name);
                fs::create_dir_all(path.parent().unwrap_or(Path::new(".")))?;
                fs::write(path, text)
            })
        };
        create().map_err(|error| CheckError::File(self.tmp.clone(), error))
    }

    /// Starts an attempt from these offsets, and waits until it is open.
    pub(super) async fn open(&self, offsets: SourceOffsets) -> CheckResult<Run<'_>> {
        let mut run = Run { case: self, attempt: Attempt::start(&self.connector)? };
        run.attempt.send(ToConnector::Open { offsets, is_exactly_once: false });
        let call_timeout = Duration::from_millis(self.connector.declared().call_timeout_ms.min(u32::MAX.into()));
        let opened = run.next_until(Instant::now() + plugin::TIMEOUT + call_timeout).await?;
        require(opened == Some(FromConnector::Opened), || "the plugin did not reply to open".to_owned())?;
        Ok(run)
    }

    /// Starts a first attempt in a fresh directory.
    pub(super) async fn open_fresh(&self) -> CheckResult<Run<'_>> {
        self.reset()?;
        self.open(Vec::new()).await
    }

    /// Keeps a [`FromConnector::Note`] or a [`FromConnector::Warning`] for the report.
    pub(super) fn log(&self, line: FromConnector) {
        if let FromConnector::Warning(text) = &line {
            self.warn(text.lines().next().unwrap_or_default());
        }
        let (FromConnector::Note(text) | FromConnector::Warning(text)) = line else { return };
        let mut lines = self.lines.borrow_mut();
        lines.extend(text.lines().map(str::to_owned));
        let excess = lines.len().saturating_sub(LINES_MAX);
        lines.drain(..excess);
    }

    pub(super) fn warn(&self, text: &str) {
        let mut warnings = self.warnings.borrow_mut();
        if warnings.len() < LINES_MAX && !warnings.iter().any(|known| known == text) {
            warnings.push(text.to_owned());
        }
    }

    pub(super) fn take_warnings(&self) -> Vec<String> {
        self.warnings.take()
    }

    pub(super) fn take_lines(&self) -> VecDeque<String> {
        self.lines.take()
    }
}

/// An open attempt.
pub(super) struct Run<'a> {
    case: &'a Case<'a>,
    pub(super) attempt: Attempt,
}

impl Run<'_> {
    /// Returns the next message other than a log line, or `None` at the deadline.
    pub(super) async fn next_until(&mut self, deadline: Instant) -> CheckResult<Option<FromConnector>> {
        while Instant::now() < deadline
            && let Ok(message) = timeout_at(deadline, self.attempt.next()).await
        {
            match message? {
                line @ (FromConnector::Note(_) | FromConnector::Warning(_)) => self.case.log(line),
                FromConnector::Progress(_) => {}
                FromConnector::Batch { first, records } => {
                    return match records.iter().find_map(|record| record.rejection()) {
                        Some(why) => Err(CheckError::Unmet(format!("the source sent a bad record: {why}"))),
                        None => Ok(Some(FromConnector::Batch { first, records })),
                    };
                }
                message => return Ok(Some(message)),
            }
        }
        Ok(None)
    }

    /// Returns the next message, on the way to the reply to `request`, which is due at `deadline`.
    pub(super) async fn next_before(&mut self, deadline: Instant, request: &str) -> CheckResult<FromConnector> {
        let seconds = self.case.timeout.as_secs();
        let late =
            || format!("the plugin did not reply to {request} within {seconds} s; if it needs longer, use --timeout");
        self.next_until(deadline).await?.ok_or_else(|| CheckError::Unmet(late()))
    }

    /// Sends SIGKILL, and waits until the process is gone.
    pub(super) async fn kill(mut self) -> CheckResult<()> {
        self.attempt.connection().kill();
        self.await_exit("SIGKILL").await
    }

    pub(super) async fn await_exit(&mut self, cause: &str) -> CheckResult<()> {
        let (deadline, seconds) = (Instant::now() + self.case.timeout, self.case.timeout.as_secs());
        while self.attempt.connection().exit_status().is_none() {
            require(Instant::now() < deadline, || format!("the process still runs {seconds} s after {cause}"))?;
            tokio::time::sleep(EXIT_POLL_INTERVAL).await;
        }
        Ok(())
    }
}
