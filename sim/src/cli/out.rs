//! File and terminal I/O for the commands.
//!
//! The standard `println!` panics when it cannot write. This module shadows the printing macros for all of `cli`. If
//! stdout is a closed pipe, they exit silently with code 141, like a program killed by SIGPIPE. On any other stdout
//! error, they print the error and exit with code 1.

use std::fmt;
use std::fs;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::process;

/// The exit code that a shell reports for a process killed by SIGPIPE.
const SIGPIPE_EXIT_CODE: i32 = 141;

/// The size limit of input files. It is far above any real input, and stops endless reads from a device such as
/// `/dev/zero`.
const FILE_MIB_MAX: u64 = 64;

/// Prints to stdout, and exits the process if that fails.
pub(crate) fn print(args: fmt::Arguments<'_>) {
    if let Err(error) = io::stdout().write_fmt(args) {
        exit_on_stdout_error(&error);
    }
}

/// Prints to stderr. Errors are ignored, because there is nowhere left to report them.
pub(crate) fn print_error(args: fmt::Arguments<'_>) {
    let _ = io::stderr().write_fmt(args);
}

/// Exits the process after a failed write to stdout.
pub(crate) fn exit_on_stdout_error(error: &io::Error) -> ! {
    if error.kind() == io::ErrorKind::BrokenPipe {
        process::exit(SIGPIPE_EXIT_CODE);
    }
    print_error(format_args!("tidelog-sim: cannot write to stdout: {error}\n"));
    process::exit(super::USAGE.into());
}

/// Reads a file or pipe as text, in UTF-8 or UTF-16. Fails at [`FILE_MIB_MAX`] MiB.
pub(crate) fn read(file: &Path) -> io::Result<String> {
    read_at_most(file, FILE_MIB_MAX)
}

/// Like [`read`], with a limit of `mib_max` MiB.
pub(crate) fn read_at_most(file: &Path, mib_max: u64) -> io::Result<String> {
    let mut limited = fs::File::open(file)?.take(mib_max << 20);
    let mut bytes = Vec::new();
    limited.read_to_end(&mut bytes)?;
    if limited.limit() == 0 {
        return Err(io::Error::other(format!("the file has {mib_max} MiB or more, too much for a simulator file")));
    }
    tidelog_text::decode(&bytes).map_err(io::Error::other)
}

/// Replaces a file atomically, following symbolic links. A device or pipe is written directly.
pub(crate) fn write(path: &Path, text: &str) -> Result<(), String> {
    let (file, temporary) = (&resolved(path), with_suffix(path, ".new"));
    let replace = || {
        let mut new = fs::File::create(&temporary)?;
        let written = new.write_all(text.as_bytes()).and_then(|()| new.sync_all());
        // Remove the partial file. The original error matters more than a failure to remove it.
        written.and_then(|()| fs::rename(&temporary, file)).inspect_err(|_| drop(fs::remove_file(&temporary)))
    };
    let special = fs::symlink_metadata(file).is_ok_and(|metadata| !metadata.is_file());
    if special { fs::write(file, text) } else { replace() }.map_err(|error| format!("{}: {error}", path.display()))
}

/// Fails if a new file cannot be created, so that a command can report that before a long run.
pub(crate) fn check_writable(file: &Path) -> Result<(), String> {
    if file.is_dir() {
        return Err(format!("{} is a directory; give the name of a file", file.display()));
    }
    if file.exists() {
        return Ok(());
    }
    write(file, "")?;
    fs::remove_file(file).map_err(|error| format!("{}: {error}", file.display()))
}

/// Takes an advisory lock for `file`, held until the returned handle is dropped. The lock is on a separate `.lock`
/// file, because [`write()`] replaces `file` itself.
pub(crate) fn lock(file: &Path) -> Result<fs::File, String> {
    let in_file = |reason: &dyn fmt::Display| format!("{}: {reason}", file.display());
    if file.exists() && !file.is_file() {
        return Err(in_file(&"not a regular file, so it could not be read back; choose another path"));
    }
    let lock = fs::File::create(with_suffix(file, ".lock"))
        .map_err(|error| in_file(&format_args!("{error}; choose a path in a writable directory that exists")))?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(fs::TryLockError::WouldBlock) => Err(in_file(&"another process is writing it; choose another file")),
        Err(fs::TryLockError::Error(error)) => Err(in_file(&error)),
    }
}

/// Resolves symbolic links. A path that does not exist is returned unchanged.
fn resolved(file: &Path) -> PathBuf {
    fs::canonicalize(file).unwrap_or_else(|_| file.to_owned())
}

fn with_suffix(file: &Path, suffix: &str) -> PathBuf {
    let mut name = resolved(file).into_os_string();
    name.push(suffix);
    name.into()
}

macro_rules! print {
    ($($args:tt)*) => { $crate::cli::out::print(format_args!($($args)*)) };
}

macro_rules! println {
    () => { print!("\n") };
    ($($args:tt)*) => { print!("{}\n", format_args!($($args)*)) };
}

macro_rules! eprint {
    ($($args:tt)*) => { $crate::cli::out::print_error(format_args!($($args)*)) };
}

macro_rules! eprintln {
    ($($args:tt)*) => { eprint!("{}\n", format_args!($($args)*)) };
}
