//! Reads the configuration files that users write.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use tidelog_config::properties::{self, MalformedEscape};
use tidelog_protocol::security::Secret;
use tidelog_text::NotText;

/// Far above any real file. It ends the read of a device such as `/dev/zero`.
const FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// The reason that a configuration file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("could not read {0} ({1}): check the path and its permissions")]
    Unreadable(PathBuf, io::Error),
    #[error("{0} is larger than {FILE_BYTES_MAX} bytes: pass a configuration file")]
    TooLarge(PathBuf),
    #[error("{0}: {1}")]
    NotText(PathBuf, NotText),
    #[error("{0}: {1}")]
    Malformed(PathBuf, MalformedEscape),
    #[error("{0} must hold a password on one line, but has {1} lines with text")]
    NotPassword(PathBuf, usize),
}

/// Reads a text file in any encoding that [`tidelog_text::decode`] accepts.
pub fn read(file: &Path) -> Result<String, FileError> {
    decode(&read_bytes(file)?, file)
}

fn decode(bytes: &[u8], file: &Path) -> Result<String, FileError> {
    tidelog_text::decode(bytes).map_err(|error| FileError::NotText(file.to_owned(), error))
}

/// Reads a password. As in a properties file, the whitespace around it does not count.
pub fn read_password(file: &Path) -> Result<Secret, FileError> {
    read_password_from(open(file)?, file)
}

/// Like [`read_password`], for a stream that errors call `file`.
pub fn read_password_from(source: impl Read, file: &Path) -> Result<Secret, FileError> {
    let text = decode(&read_limited(source, file)?, file)?;
    match tidelog_text::lines(&text).map(str::trim_end).filter(|line| !line.is_empty()).collect::<Vec<_>>()[..] {
        [password] => Ok(Secret::new(password)),
        ref lines => Err(FileError::NotPassword(file.to_owned(), lines.len())),
    }
}

/// Reads a file that may be binary.
pub(crate) fn read_bytes(file: &Path) -> Result<Vec<u8>, FileError> {
    read_limited(open(file)?, file)
}

fn open(file: &Path) -> Result<File, FileError> {
    File::open(file).map_err(|error| FileError::Unreadable(file.to_owned(), error))
}

fn read_limited(source: impl Read, file: &Path) -> Result<Vec<u8>, FileError> {
    let mut bytes = Vec::new();
    let read = source.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes);
    if read.map_err(|error| FileError::Unreadable(file.to_owned(), error))? as u64 > FILE_BYTES_MAX {
        return Err(FileError::TooLarge(file.to_owned()));
    }
    Ok(bytes)
}

/// Reads the keys and values of a properties file, in file order.
pub fn read_properties(file: &Path) -> Result<Vec<(String, String)>, FileError> {
    properties::read(&read(file)?).map_err(|error| FileError::Malformed(file.to_owned(), error))
}
