//! The output of the application's programs: copies that of the command, and reads the end of a log.

use std::fs::File;
use std::io::{self, PipeReader, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The limits of the end of a log that a report shows.
const TAIL_BYTES: u64 = 16 * 1024;
const TAIL_LINES: usize = 40;
/// The most characters of the command's message in a headline.
const MESSAGE_MAX: usize = 240;
/// The most bytes that are copied from a pipe at a time. No pipe holds more by default.
const COPY_BYTES_MAX: u64 = 1 << 20;

/// Copies the output of the command to a log, and to the output of `serve`.
#[derive(Debug)]
pub(super) struct CommandOutput {
    pub(super) path: PathBuf,
    log: File,
    stdout: PipeReader,
    stderr: PipeReader,
    /// Whether it goes only to the log.
    is_quiet: bool,
}

impl CommandOutput {
    /// Redirects the output of a command that has not started.
    pub(super) fn capture(command: &mut Command, path: PathBuf, is_quiet: bool) -> io::Result<Self> {
        let pipe = || {
            let (reader, writer) = io::pipe()?;
            rustix::io::ioctl_fionbio(&reader, true)?;
            Ok::<_, io::Error>((reader, writer))
        };
        let (stdout, stdout_writer) = pipe()?;
        let (stderr, stderr_writer) = pipe()?;
        command.stdout(stdout_writer).stderr(stderr_writer);
        Ok(Self { log: File::create(&path)?, path, stdout, stderr, is_quiet })
    }

    /// Copies what the command has written since the last call, without waiting for more.
    pub(super) fn copy(&mut self) {
        let targets: [(&PipeReader, &mut dyn Write); 2] =
            [(&self.stdout, &mut io::stdout()), (&self.stderr, &mut io::stderr())];
        for (pipe, own) in targets {
            let mut bytes = Vec::new();
            // An empty pipe ends the read with an error, which keeps the bytes so far.
            let _ = pipe.take(COPY_BYTES_MAX).read_to_end(&mut bytes);
            // Output that cannot be written is no verdict on the application.
            let _ = self.log.write_all(&bytes);
            if !self.is_quiet {
                let _ = own.write_all(&bytes).and_then(|()| own.flush());
            }
        }
    }
}

/// Returns the last lines of a log that are not blank, or none if it cannot be read.
pub(super) fn last_lines(log: &Path) -> Vec<String> {
    let read = || {
        let mut file = File::open(log)?;
        file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(TAIL_BYTES)))?;
        let mut bytes = Vec::new();
        file.take(TAIL_BYTES).read_to_end(&mut bytes).map(|_| bytes)
    };
    let text = String::from_utf8_lossy(&read().unwrap_or_default()).replace('\t', "    ");
    let mut lines: Vec<String> = text.lines().filter(|line| !line.trim().is_empty()).map(str::to_owned).collect();
    lines.split_off(lines.len().saturating_sub(TAIL_LINES))
}

/// Returns the line that most likely explains a failure. That is the last one, apart from librdkafka's own log and the
/// totals of pytest.
pub(super) fn message(lines: &[String]) -> Option<String> {
    let is_library_log = |line: &str| line.starts_with('%') && line.get(2..3) == Some("|");
    let summary = lines.iter().rfind(|line| line.starts_with("FAILED "));
    let line = summary.or_else(|| lines.iter().rfind(|line| !is_library_log(line)))?;
    Some(line.trim().chars().take(MESSAGE_MAX).collect())
}
