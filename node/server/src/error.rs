//! Startup errors. Each prints as one line with the cause and a hint.
//!
//! They concern the broker's environment: flags, ports and the data directory. Problems that the broker finds in its
//! stored data are a [`Halt`](tidelog_broker::halt::Halt), which [`Ended`](crate::driver::Ended) reports.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use tidelog_protocol::id::NodeId;

/// The reason a node could not start.
#[derive(Debug)]
#[non_exhaustive]
pub enum StartError {
    /// A security setting cannot be honoured. The message names the setting and the next step.
    Security(String),
    /// The listen address is a wildcard, and `--advertise` is not set.
    NeedsAdvertise {
        /// The listen address.
        listen: String,
    },
    /// The recording file could not be created.
    NoRecording {
        /// The value of `--record`.
        file: PathBuf,
        /// The underlying error.
        error: io::Error,
    },
    /// An address is malformed or does not resolve.
    Unresolved {
        /// The flag that set the address.
        flag: &'static str,
        /// The address.
        address: String,
        /// The underlying error.
        error: io::Error,
    },
    /// Another process is listening on the address.
    PortInUse {
        /// The flag that set the address.
        flag: &'static str,
        /// The address.
        address: SocketAddr,
    },
    /// Binding or listening failed for another reason.
    NoListen {
        /// The flag that set the address.
        flag: &'static str,
        /// The address.
        address: SocketAddr,
        /// The underlying error.
        error: io::Error,
    },
    /// The open file limit is too low.
    FewFiles {
        /// The current limit.
        allowed: u64,
        /// The minimum that a node needs.
        needed: u64,
    },
    /// Another process holds the lock of the data directory.
    Locked {
        /// The directory.
        directory: PathBuf,
    },
    /// The data directory belongs to another node.
    OtherNode {
        /// The directory.
        directory: PathBuf,
        /// The node ID stored in the directory.
        found: NodeId,
        /// The configured node ID.
        asked: NodeId,
    },
    /// The data directory has a format that this version cannot read.
    OtherFormat {
        /// The directory.
        directory: PathBuf,
        /// The directory's format version.
        found: u64,
        /// The format version that this build reads.
        known: u64,
    },
    /// The identity file of the data directory is invalid.
    BadIdentity {
        /// The file.
        file: PathBuf,
        /// The reason it is invalid.
        why: String,
    },
    /// The directory contains files but was never formatted.
    NotEmpty {
        /// The directory.
        directory: PathBuf,
        /// The name of one of those files.
        found: String,
    },
    /// The directory's boot counter has reached the maximum that file names can encode.
    WornOut {
        /// The directory.
        directory: PathBuf,
        /// The boot counter.
        boots: u64,
    },
    /// A file operation failed for lack of permission.
    Denied {
        /// The operation, such as "write".
        doing: &'static str,
        /// The file or directory.
        path: PathBuf,
    },
    /// A file operation failed for another reason.
    System {
        /// The operation, such as "write".
        doing: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        error: io::Error,
    },
}

impl StartError {
    /// Classifies the error of a file operation. A permission error gets its own hint.
    pub(crate) fn file(doing: &'static str, path: impl Into<PathBuf>, error: io::Error) -> Self {
        let path = path.into();
        match error.kind() {
            io::ErrorKind::PermissionDenied => Self::Denied { doing, path },
            _ => Self::System { doing, path, error },
        }
    }

    /// Classifies the error of binding or listening. A port in use gets its own hint.
    pub(crate) fn listen(flag: &'static str, address: SocketAddr, error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::AddrInUse => Self::PortInUse { flag, address },
            _ => Self::NoListen { flag, address, error },
        }
    }
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_cause(f)?;
        if matches!(self, Self::Security(_)) {
            return Ok(());
        }
        f.write_str(": ")?;
        self.write_hint(f)
    }
}

impl StartError {
    fn write_cause(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Security(message) => f.write_str(message),
            Self::NeedsAdvertise { listen } => {
                write!(f, "cannot advertise the wildcard address {listen} to clients")
            }
            Self::NoRecording { file, error } => {
                write!(f, "could not create the recording {} ({error})", file.display())
            }
            Self::Unresolved { flag, address, error } => write!(f, "could not resolve {flag} {address} ({error})"),
            Self::PortInUse { address, .. } => write!(f, "another process is listening on {address}"),
            Self::NoListen { address, error, .. } => {
                write!(f, "could not listen on {address} ({error})")
            }
            Self::FewFiles { allowed, needed } => {
                write!(f, "this process is limited to {allowed} open files, but a node needs {needed}")
            }
            Self::Locked { directory } => {
                write!(f, "another process is using the data directory {}", directory.display())
            }
            Self::OtherNode { directory, found, asked } => {
                write!(f, "the data directory {} belongs to node {found}, not to node {asked}", directory.display())
            }
            Self::OtherFormat { directory, found, known } => write!(
                f,
                "the data directory {} has format {found}, but this version of tidelog reads format {known}",
                directory.display()
            ),
            Self::BadIdentity { file, why } => {
                write!(f, "the identity file {} is invalid ({why})", file.display())
            }
            Self::NotEmpty { directory, found } => write!(
                f,
                "the directory {} is not empty (it contains {found}) and is not a tidelog data directory",
                directory.display()
            ),
            Self::WornOut { directory, boots } => write!(
                f,
                "the data directory {} has reached the maximum number of broker starts ({boots})",
                directory.display()
            ),
            Self::Denied { doing, path } => write!(f, "missing permission to {doing} {}", path.display()),
            Self::System { doing, path, error } => write!(f, "could not {doing} {} ({error})", path.display()),
        }
    }

    fn write_hint(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Security(_) => "",
            Self::PortInUse { flag, address } => {
                return write!(f, "stop it, or choose another port with {flag} {}:PORT", Host(*address));
            }
            Self::NoListen { flag, .. } => return write!(f, "choose another address with {flag} HOST:PORT"),
            Self::OtherNode { found, .. } => {
                return write!(f, "start with --node-id {found}, or choose another directory with --data-dir");
            }
            Self::Denied { .. } => {
                let user = rustix::process::geteuid().as_raw();
                return write!(
                    f,
                    "grant this user access (its ID is {user}), or choose another directory with --data-dir"
                );
            }
            Self::Unresolved { error, .. } if error.kind() != io::ErrorKind::InvalidInput => {
                "use a HOST:PORT whose host is this machine, or 0.0.0.0 for all its addresses"
            }
            Self::NeedsAdvertise { .. } => {
                "add --advertise HOST:PORT or advertised.listeners, with an address that clients can reach"
            }
            Self::NoRecording { .. } => "set --record to a new file in a writable directory",
            Self::Unresolved { .. } => "expected HOST:PORT, for example 127.0.0.1:9092",
            Self::FewFiles { .. } => {
                "raise the limit with `ulimit -n 65536` in a shell or `LimitNOFILE=65536` in a systemd unit"
            }
            Self::Locked { .. } => "stop it, or choose another directory with --data-dir",
            Self::OtherFormat { .. } => "use the version that wrote it, or choose another directory with --data-dir",
            Self::BadIdentity { .. } => "restore the file from a backup, or choose another directory with --data-dir",
            Self::NotEmpty { directory, .. } if directory.join("meta.properties").exists() => {
                "tidelog cannot open Apache Kafka's files, so choose another directory with --data-dir or log.dirs, \
                 and copy the topics with the mirror connector"
            }
            Self::NotEmpty { directory, .. } if directory.join(RESTORE).exists() => {
                "its restore has not finished, so repeat `tidelog backup restore`"
            }
            Self::NotEmpty { .. } | Self::WornOut { .. } => "choose another directory with --data-dir or log.dirs",
            Self::System { .. } => "fix the cause, or choose another directory with --data-dir",
        })
    }
}

impl std::error::Error for StartError {}

/// The file that identifies the restore which has written a data directory.
pub(crate) const RESTORE: &str = "restored-from";

/// Describes a full disk: the space needed, the space available, and the consequence.
pub(crate) fn disk_full_message(directory: Option<&Path>, needed: u64, free: Option<u64>, starting: bool) -> String {
    let location = directory.map_or_else(String::new, |directory| format!(" that holds {}", directory.display()));
    let (shortage, free) = match free {
        // With this much free space, the disk is out of inodes or over quota.
        Some(free) if free / 2 > needed => {
            ("free inodes (`df -i`) or a larger quota are needed".to_owned(), format!("{free} bytes are free"))
        }
        Some(free) => (format!("{needed} free bytes are needed"), format!("{free} are free")),
        None => (format!("{needed} free bytes are needed"), "the free space is unknown".to_owned()),
    };
    let (to, consequence) = if starting {
        (" to start", "free some space, and the node will start automatically")
    } else {
        ("", "writes are rejected until space is freed, but reads and topic deletion still work")
    };
    format!("the disk{location} is full: {shortage}{to}, {free}: {consequence}")
}

/// Prints the host part of an address, with brackets around an IPv6 address.
struct Host(SocketAddr);

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            SocketAddr::V4(address) => write!(f, "{}", address.ip()),
            SocketAddr::V6(address) => write!(f, "[{}]", address.ip()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_full_message_names_the_exhausted_resource() {
        let bytes = disk_full_message(None, 4096, Some(100), true);
        assert!(bytes.contains("4096 free bytes are needed to start, 100 are free"), "{bytes}");
        let files = disk_full_message(None, 4096, Some(1 << 30), false);
        assert!(files.contains("free inodes (`df -i`)") && !files.contains("4096"), "{files}");
    }

    #[test]
    fn read_only_file_system_is_not_reported_as_a_permission_error() {
        let message = |kind: io::ErrorKind| StartError::file("write", "/data/lock", kind.into()).to_string();
        assert!(message(io::ErrorKind::ReadOnlyFilesystem).starts_with("could not write /data/lock (read-only"));
        assert!(message(io::ErrorKind::PermissionDenied).starts_with("missing permission to write /data/lock"));
    }
}
