//! The start of a recording: its format and the version of tidelog that wrote it.
//!
//! Later formats must keep this layout, so that any version can name the version that a recording needs.

use std::io::{self, Read, Write};

use super::{FORMAT, MAGIC};

/// The version of this package, without the commit.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The last format without a version in its header.
const UNVERSIONED_FORMAT: u16 = 5;

/// Where a recording comes from.
#[derive(Debug)]
pub struct Header {
    format: u16,
    /// The version that wrote the recording.
    #[cfg_attr(
        madsim,
        allow(dead_code, reason = "only `tidelog replay` reads it, and madsim builds have no commands")
    )]
    pub version: String,
}

impl Header {
    pub(super) fn write(out: &mut impl Write) -> io::Result<()> {
        let version = tidelog_service::build_info::version();
        out.write_all(MAGIC)?;
        out.write_all(&FORMAT.to_le_bytes())?;
        out.write_all(&[u8::try_from(version.len()).expect("a version is short")])?;
        out.write_all(version.as_bytes())
    }

    /// Returns `None` if the input is not a recording.
    pub fn read(input: &mut impl Read) -> Option<Self> {
        if read_array::<{ MAGIC.len() }>(input)? != MAGIC {
            return None;
        }
        let format = u16::from_le_bytes(read_array(input)?);
        if format <= UNVERSIONED_FORMAT {
            return Some(Self { format, version: format!("0.1.0 (recording format {format})") });
        }
        let [length] = read_array(input)?;
        let mut version = vec![0; length.into()];
        input.read_exact(&mut version).ok()?;
        Some(Self { format, version: version.escape_ascii().to_string() })
    }

    /// Whether this version can parse the entries that follow.
    pub(super) fn is_supported(&self) -> bool {
        self.format == FORMAT
    }
}

fn read_array<const N: usize>(input: &mut impl Read) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    input.read_exact(&mut bytes).ok().map(|()| bytes)
}
