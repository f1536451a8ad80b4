//! A file that the journal keeps allocated while it may need it, and removes otherwise.

use crate::disk::{DiskCommand, DiskError, DiskResult};
use crate::id::FileId;

/// The state of such a file. `tag` is that of a command in flight.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Preallocated {
    #[default]
    None,
    Allocating {
        file: FileId,
        len: u64,
        tag: u64,
    },
    Ready {
        file: FileId,
        len: u64,
    },
    /// Its allocation failed.
    Unusable(FileId),
    Removing {
        file: FileId,
        tag: u64,
    },
}

impl Preallocated {
    pub(super) fn file(self) -> Option<FileId> {
        match self {
            Self::None => None,
            Self::Allocating { file, .. }
            | Self::Ready { file, .. }
            | Self::Unusable(file)
            | Self::Removing { file, .. } => Some(file),
        }
    }

    /// The file's length if it is ready, and otherwise zero.
    pub(super) fn bytes(self) -> u64 {
        if let Self::Ready { len, .. } = self { len } else { 0 }
    }

    pub(super) fn is_ready(self) -> bool {
        matches!(self, Self::Ready { .. })
    }

    /// Returns the command that allocates `wanted` bytes, or that removes the file if it is not wanted. An existing
    /// file is extended only if that at least doubles it.
    pub(super) fn command(
        &mut self,
        wanted: Option<u64>,
        tag: u64,
        mint: impl FnOnce() -> FileId,
    ) -> Option<DiskCommand> {
        match (*self, wanted) {
            (Self::None, Some(len)) => {
                let file = mint();
                *self = Self::Allocating { file, len, tag };
                Some(DiskCommand::Allocate { file, len })
            }
            (Self::Ready { file, len: before }, Some(len)) if len >= 2 * before => {
                *self = Self::Allocating { file, len, tag };
                Some(DiskCommand::Allocate { file, len })
            }
            (Self::Ready { file, .. }, None) | (Self::Unusable(file), _) => {
                *self = Self::Removing { file, tag };
                Some(DiskCommand::Remove { file })
            }
            _ => None,
        }
    }

    /// Handles a result. Returns `None` if `tag` belongs to another command.
    pub(super) fn done(&mut self, tag: u64, result: &DiskResult) -> Option<Result<(), DiskError>> {
        *self = match *self {
            Self::Allocating { file, len, tag: issued } if issued == tag && result.is_ok() => Self::Ready { file, len },
            Self::Allocating { file, tag: issued, .. } if issued == tag => Self::Unusable(file),
            Self::Removing { tag: issued, .. } if issued == tag => Self::None,
            _ => return None,
        };
        Some(match result {
            Err(DiskError::Missing) if *self == Self::None => Ok(()),
            result => result.clone().map(drop),
        })
    }
}
