//! Describes a child process.

use std::ffi::OsStr;
use std::io::{Read, Seek, Write};
use std::path::Path;
use std::process::{self, Output, Stdio};
use std::time::Duration;
use std::{env, mem};

use crate::pipe::{Pipe, open_terminal};
use crate::process::Process;
use crate::wait::TIMEOUT;

/// The only variables that a child inherits: those that locate programs and libraries, and those of tools that
/// instrument the build or select the code under test.
const INHERITED: [&str; 12] = [
    "PATH",
    "HOME",
    "TMPDIR",
    "LD_LIBRARY_PATH",
    "CARGO_HOME",
    "RUSTUP_HOME",
    "RUSTUP_TOOLCHAIN",
    "PYENV_VERSION",
    "RUST_BACKTRACE",
    "LLVM_PROFILE_FILE",
    "TIDELOG_TEST_PORTABLE_IO",
    "TIDELOG_TEST_FULL",
];

/// Like [`std::process::Command`], but the child has a minimal environment, no plugins and no profiles. By default
/// its input is empty and its output is captured.
#[derive(Debug)]
pub struct Command {
    inner: process::Command,
    streams: Streams,
    timeout: Duration,
}

/// The streams that the next child gets in place of the defaults.
#[derive(Debug, Default)]
pub(crate) struct Streams {
    pub(crate) stdin: Option<Stdio>,
    pub(crate) stdout: Option<Stdio>,
    pub(crate) stderr: Option<Stdio>,
}

impl Command {
    /// Describes a run of `program`.
    pub fn new(program: impl AsRef<OsStr>) -> Self {
        let mut inner = process::Command::new(program);
        inner.env_clear().envs(INHERITED.into_iter().filter_map(|name| Some((name, env::var_os(name)?))));
        Self { inner, streams: Streams::default(), timeout: TIMEOUT }
    }

    /// Adds an argument.
    pub fn arg(&mut self, argument: impl AsRef<OsStr>) -> &mut Self {
        self.inner.arg(argument);
        self
    }

    /// Adds arguments.
    pub fn args(&mut self, arguments: impl IntoIterator<Item = impl AsRef<OsStr>>) -> &mut Self {
        self.inner.args(arguments);
        self
    }

    /// Sets an environment variable.
    pub fn env(&mut self, name: impl AsRef<OsStr>, value: impl AsRef<OsStr>) -> &mut Self {
        self.inner.env(name, value);
        self
    }

    /// Sets the working directory.
    pub fn current_dir(&mut self, directory: impl AsRef<Path>) -> &mut Self {
        self.inner.current_dir(directory);
        self
    }

    /// Gives the next child these bytes as its whole input.
    pub fn input(&mut self, bytes: impl AsRef<[u8]>) -> &mut Self {
        let mut file = tempfile::tempfile().expect("create a temporary file");
        file.write_all(bytes.as_ref()).and_then(|()| file.rewind()).expect("write the input");
        self.stdin(file)
    }

    /// Sets the next child's stdin. With [`Stdio::piped`], the test writes to [`Process::stdin`].
    pub fn stdin(&mut self, stream: impl Into<Stdio>) -> &mut Self {
        self.streams.stdin = Some(stream.into());
        self
    }

    /// Redirects the next child's stdout. With [`Stdio::piped`], the test reads from [`Process::take_stdout`].
    pub fn stdout(&mut self, stream: impl Into<Stdio>) -> &mut Self {
        self.streams.stdout = Some(stream.into());
        self
    }

    /// Redirects the next child's stderr.
    pub fn stderr(&mut self, stream: impl Into<Stdio>) -> &mut Self {
        self.streams.stderr = Some(stream.into());
        self
    }

    /// Replaces [`TIMEOUT`] as the limit of each wait for the child.
    pub fn timeout(&mut self, timeout: Duration) -> &mut Self {
        self.timeout = timeout;
        self
    }

    /// Starts the child. Panics if it cannot be started.
    #[track_caller]
    pub fn spawn(&mut self) -> Process {
        match Process::spawn(&self.inner, mem::take(&mut self.streams), self.timeout) {
            Ok(process) => process,
            Err(error) => panic!("cannot start {:?}: {error}", self.inner.get_program()),
        }
    }

    /// Runs the child until it exits.
    #[track_caller]
    pub fn output(&mut self) -> Output {
        self.spawn().output()
    }

    /// Like [`Self::output`], with a terminal as stdout. The terminal ends each line with CRLF.
    #[track_caller]
    pub fn output_on_terminal(&mut self) -> Output {
        let (screen, device) = open_terminal().expect("open a pseudoterminal");
        let child = self.stdout(device).spawn();
        let mut stdout = Vec::new();
        // Linux reports the end of the output as an error.
        let _ = Pipe::new(screen, self.timeout).read_to_end(&mut stdout);
        Output { stdout, ..child.output() }
    }
}

/// Takes the program, the arguments, the directory and the variables of a command that the product has built.
impl From<process::Command> for Command {
    fn from(other: process::Command) -> Self {
        let mut command = Self::new(other.get_program());
        copy_settings(&other, &mut command.inner);
        command
    }
}

pub(crate) fn copy_settings(from: &process::Command, to: &mut process::Command) {
    to.args(from.get_args()).envs(from.get_envs().filter_map(|(name, value)| Some((name, value?))));
    if let Some(directory) = from.get_current_dir() {
        to.current_dir(directory);
    }
}
