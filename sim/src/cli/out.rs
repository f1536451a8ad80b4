//! Reads and writes files, prints, and decides how the process ends when its output is not read, or finds no room.
//!
//! The standard library's `println!` panics where it cannot print. The macros of these names that this module gives to all of `cli`
//! end the process instead, as SIGPIPE ends other programs: quietly, with 141, if the output is not read; with a sentence else.

use std::fmt;
use std::fs;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::process;

/// What a shell says of a program that was killed by SIGPIPE, as ours would have been.
const UNREAD: i32 = 141;

/// No run, report or table comes near that; a device may never end.
const FILE_MIB_MAX: u64 = 64;

/// Prints on stdout.
pub(crate) fn print(words: fmt::Arguments<'_>) {
    if let Err(error) = io::stdout().write_fmt(words) {
        lost(&error);
    }
}

/// Prints on stderr. Where that fails, the exit code must do.
pub(crate) fn complain(words: fmt::Arguments<'_>) {
    let _ = io::stderr().write_fmt(words);
}

/// Ends the process: stdout takes no more, for this reason.
pub(crate) fn lost(error: &io::Error) -> ! {
    if error.kind() == io::ErrorKind::BrokenPipe {
        process::exit(UNREAD);
    }
    complain(format_args!("tidelog-sim: could not write to stdout ({error}): repair that and run the command again\n"));
    process::exit(super::USAGE.into());
}

/// The text of a file or a pipe, up to [`FILE_MIB_MAX`].
pub(crate) fn read(file: &Path) -> io::Result<String> {
    let mut limited = fs::File::open(file)?.take(FILE_MIB_MAX << 20);
    let text = io::read_to_string(&mut limited)?;
    if limited.limit() == 0 {
        return Err(io::Error::other(format!("it has {FILE_MIB_MAX} MiB or more, which no file of the simulator has")));
    }
    Ok(text)
}

/// Writes a file, which holds what it held before until all is written, also behind a link. A device or a pipe is written to as it is.
pub(crate) fn write(named: &Path, text: &str) -> Result<(), String> {
    let (file, beside) = (&resolved(named), with_suffix(named, ".new"));
    let replace = || {
        let mut new = fs::File::create(&beside)?;
        let written = new.write_all(text.as_bytes()).and_then(|()| new.sync_all());
        // What there is of it would only be in the way; that it can not be removed says no more than the error.
        written.and_then(|()| fs::rename(&beside, file)).inspect_err(|_| drop(fs::remove_file(&beside)))
    };
    let special = fs::symlink_metadata(file).is_ok_and(|there| !there.is_file());
    if special { fs::write(file, text) } else { replace() }.map_err(|error| format!("{}: {error}", named.display()))
}

/// Keeps other processes that ask so from a file, as long as what it gives is kept. The lock is on a file beside it, for [`write()`]
/// replaces the file itself.
pub(crate) fn lock(file: &Path) -> Result<fs::File, String> {
    let told = |what: &dyn fmt::Display| format!("{}: {what}", file.display());
    if file.exists() && !file.is_file() {
        return Err(told(&"this is no regular file, so it could not be read back: name one"));
    }
    let lock = fs::File::create(with_suffix(file, ".lock")).map_err(|error| told(&error))?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(fs::TryLockError::WouldBlock) => Err(told(&"another process is writing it: name another file")),
        Err(fs::TryLockError::Error(error)) => Err(told(&error)),
    }
}

/// Where a link leads; what is not there yet stays as it is named.
fn resolved(file: &Path) -> PathBuf {
    fs::canonicalize(file).unwrap_or_else(|_| file.to_owned())
}

fn with_suffix(file: &Path, suffix: &str) -> PathBuf {
    let mut name = resolved(file).into_os_string();
    name.push(suffix);
    name.into()
}

macro_rules! print {
    ($($words:tt)*) => { $crate::cli::out::print(format_args!($($words)*)) };
}

macro_rules! println {
    () => { print!("\n") };
    ($($words:tt)*) => { print!("{}\n", format_args!($($words)*)) };
}

macro_rules! eprint {
    ($($words:tt)*) => { $crate::cli::out::complain(format_args!($($words)*)) };
}

macro_rules! eprintln {
    ($($words:tt)*) => { eprint!("{}\n", format_args!($($words)*)) };
}
