//! Identifiers and log positions. Each is a distinct type, so that they cannot be mixed up.

use std::fmt;

use crate::rng::mix;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty), $prefix:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, serde::Serialize, serde::Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($prefix, "{}"), self.0)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number!(
    /// A broker id (`node.id`). It fits an `i32`.
    NodeId(u32),
    "n"
);
number!(
    /// A replica of a Raft group, tied to one broker and data directory. Ids are never reused within a Raft group. Zero
    /// means no replica.
    ReplicaId(u64),
    "r"
);
number!(
    /// A Raft group. Zero is the controller. The other ids are derived from indexes of the controller's log.
    RaftGroupId(u64),
    "g"
);
number!(
    /// An index in a Raft log, starting at 1. Not to be confused with an [`Offset`].
    Index(u64),
    "i"
);
number!(
    /// A Raft term. It is also the leader epoch of the batches proposed in that term.
    Term(u64),
    "t"
);
number!(
    /// A Kafka offset in a partition, starting at 0. Not to be confused with an [`Index`].
    Offset(i64),
    "o"
);
number!(
    /// A client connection, never reused within an incarnation.
    ConnId(u64),
    "c"
);
number!(
    /// A request on a connection. Ids increase within each connection.
    RequestId(u64),
    "q"
);
number!(
    /// A disk operation, never reused within an incarnation.
    OpId(u64),
    "d"
);
number!(
    /// A background computation run by the host, never reused within an incarnation.
    JobId(u64),
    "j"
);
number!(
    /// An idempotent producer's id (KIP-98), derived from an index of the controller's log.
    ProducerId(i64),
    "p"
);

impl RaftGroupId {
    /// The group that holds the cluster's metadata.
    pub const CONTROLLER: Self = Self(0);
}

impl Index {
    /// The index after this one.
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

macro_rules! uuid {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, serde::Serialize, serde::Deserialize)]
        pub struct $name(pub [u8; 16]);

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:032x}", u128::from_be_bytes(self.0))
            }
        }

        impl $name {
            /// The all-zero id, which means unknown or absent.
            pub const ZERO: Self = Self([0; 16]);
        }
    };
}

uuid!(
    /// A topic id. A topic that is deleted and recreated gets a new one (KIP-516).
    TopicId
);
uuid!(
    /// A cluster id, generated when the cluster is formed.
    ClusterId
);
uuid!(
    /// A data directory id, generated when the directory is formatted. A wiped disk gets a new one.
    DirectoryId
);

/// The purpose of a file. It is part of the file name, so that directory listings are readable.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum FileKind {
    /// A journal (write-ahead log) file. Journal files are recycled, except for [bulk files](FileId::is_bulk).
    Journal = 1,
    /// A log segment: v2 record batches, as clients read them.
    Segment = 2,
    /// The sparse index of a sealed segment.
    SegmentIndex = 3,
    /// The state snapshot that a checkpoint record refers to.
    State = 4,
    /// The broker's cluster membership: its bootstrap vote or the bootstrap record.
    Formation = 5,
}

/// A file on a broker's disk. The id combines the kind, the boot counter and a sequence number, so it is never reused
/// on that disk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FileId(u64);

const FILE_BOOT_BITS: u32 = 28;
const FILE_SEQUENCE_BITS: u32 = 28;
/// The top byte of a bulk file's id. Other ids have their [`FileKind`] there.
const BULK_TAG: u64 = 6;

impl FileId {
    /// Returns the id of file number `sequence` of incarnation `boot`.
    ///
    /// # Panics
    /// If `boot` or `sequence` is 2^28 or more.
    pub fn new(kind: FileKind, boot: u64, sequence: u64) -> Self {
        assert!(boot < 1 << FILE_BOOT_BITS, "boot counter exhausted");
        assert!(sequence < 1 << FILE_SEQUENCE_BITS, "file numbers exhausted");
        Self(((kind as u64) << 56) | (boot << FILE_SEQUENCE_BITS) | sequence)
    }

    /// Returns the file for the records of a replica that the forced recovery in `term` has replaced. It has the boot
    /// counter 0, which no incarnation has.
    pub fn set_aside(group: RaftGroupId, term: Term) -> Self {
        Self::new(FileKind::Segment, 0, mix(mix(group.0) ^ term.0) >> (64 - FILE_SEQUENCE_BITS))
    }

    /// An empty file whose presence marks a data directory as an older copy.
    pub const OLDER_COPY: Self = Self((FileKind::Segment as u64) << 56);

    /// An empty file whose presence marks a data directory as that of a second cluster.
    pub const SECOND_CLUSTER: Self = Self(Self::OLDER_COPY.0 + 1);

    /// Returns whether the id is one of those markers or from [`FileId::set_aside`]. No replica owns such a file.
    pub fn is_set_aside(self) -> bool {
        self.kind() == FileKind::Segment && FileIds::new(0).has_minted(self)
    }

    /// Returns the number used in stored formats. [`FileId::from_raw`] is the inverse.
    pub const fn raw(self) -> u64 {
        self.0
    }

    /// Converts a stored number to an id. Returns `None` if its kind is unknown.
    pub fn from_raw(raw: u64) -> Option<Self> {
        matches!(raw >> 56, 1..=BULK_TAG).then_some(Self(raw))
    }

    /// Returns whether this is a bulk file: a journal file that is written once, and whose large batches then serve as
    /// the data of segments.
    pub const fn is_bulk(self) -> bool {
        self.0 >> 56 == BULK_TAG
    }

    /// Returns the kind of the file.
    pub fn kind(self) -> FileKind {
        match self.0 >> 56 {
            1 | BULK_TAG => FileKind::Journal,
            2 => FileKind::Segment,
            3 => FileKind::SegmentIndex,
            4 => FileKind::State,
            _ => FileKind::Formation,
        }
    }

    /// Returns the file name. [`FileId::parse`] is the inverse.
    pub fn name(self) -> String {
        let kind = match self.kind() {
            FileKind::Journal if self.is_bulk() => "bulk",
            FileKind::Journal => "journal",
            FileKind::Segment => "segment",
            FileKind::SegmentIndex => "index",
            FileKind::State => "state",
            FileKind::Formation => "formation",
        };
        format!("{kind}-{:014x}", self.0 & ((1 << 56) - 1))
    }

    /// Parses a file name. Returns `None` if it is not the name of a tidelog file.
    pub fn parse(name: &str) -> Option<Self> {
        let (kind, number) = name.split_once('-')?;
        let kind: u64 = match kind {
            "journal" => 1,
            "segment" => 2,
            "index" => 3,
            "state" => 4,
            "formation" => 5,
            "bulk" => BULK_TAG,
            _ => return None,
        };
        if number.len() != 14 {
            return None;
        }
        let number = u64::from_str_radix(number, 16).ok()?;
        Some(Self((kind << 56) | number))
    }
}

impl fmt::Debug for FileId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name())
    }
}

impl fmt::Display for FileId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name())
    }
}

/// Allocates the file ids of one incarnation. The boot counter keeps them distinct from those of all others.
#[derive(Clone, Debug)]
pub struct FileIds {
    boot: u64,
    next: u64,
}

impl FileIds {
    /// Creates the allocator for incarnation `boot`.
    pub const fn new(boot: u64) -> Self {
        Self { boot, next: 1 }
    }

    /// Returns an id that has never been used on this disk.
    pub fn mint(&mut self, kind: FileKind) -> FileId {
        let id = FileId::new(kind, self.boot, self.next);
        self.next += 1;
        id
    }

    /// Returns an id for a bulk file. It is higher than that of every earlier bulk file on this disk.
    pub fn mint_bulk(&mut self) -> FileId {
        FileId((BULK_TAG << 56) | (self.mint(FileKind::Journal).0 & ((1 << 56) - 1)))
    }

    /// Returns whether the id belongs to this incarnation.
    pub fn has_minted(&self, file: FileId) -> bool {
        (file.0 >> FILE_SEQUENCE_BITS) & ((1 << FILE_BOOT_BITS) - 1) == self.boot
    }
}
