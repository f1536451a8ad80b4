//! Seed and shard arguments, and the file that stores the seed for `last`.

use std::path::PathBuf;
use std::str::FromStr;

/// A seed on the command line.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SeedArg {
    /// An explicit seed.
    Number(u64),
    /// The seed that the most recent `run` reported, or its first seed if all passed.
    Last,
}

impl FromStr for SeedArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "last" {
            return Ok(Self::Last);
        }
        let parsed = match text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")) {
            Some(hex) => u64::from_str_radix(hex, 16),
            None => text.parse(),
        };
        parsed.map(Self::Number).map_err(|_| format!("`{text}` is not a seed (expected decimal, 0x hex, or `last`)"))
    }
}

impl SeedArg {
    /// Resolves the argument to a seed. Fails for `last` if no seed was stored.
    pub(crate) fn number(self) -> Result<u64, String> {
        match self {
            Self::Number(number) => Ok(number),
            Self::Last => {
                let file = last_seed_file();
                let text = super::out::read(&file).map_err(|error| {
                    format!("cannot read the last seed from {}: {error}; give a seed instead", file.display())
                })?;
                match text.trim().parse() {
                    Ok(Self::Number(number)) => Ok(number),
                    Ok(Self::Last) | Err(_) => {
                        Err(format!("{} does not contain a seed; give a seed instead of `last`", file.display()))
                    }
                }
            }
        }
    }
}

/// Shard `nth` (counted from 0) out of `of` equal parts of a range of seeds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Shard {
    pub(crate) nth: u64,
    pub(crate) of: u64,
}

impl FromStr for Shard {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.split_once('/').and_then(|(nth, of)| Some((nth.parse().ok()?, of.parse().ok()?)));
        match parts {
            Some((nth, of)) if nth < of => Ok(Self { nth, of }),
            _ => Err(format!("invalid shard `{text}`: expected I/N with I less than N, for example 0/4")),
        }
    }
}

/// The file that stores the seed for `last`: in the target directory if there is one, or else in the temporary
/// directory.
fn last_seed_file() -> PathBuf {
    let target = std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| PathBuf::from("target"), PathBuf::from);
    let directory = if target.is_dir() { target } else { std::env::temp_dir() };
    directory.join("tidelog-sim.last")
}

/// Stores a seed for `last`. Errors are ignored, because this is only a convenience.
pub(crate) fn remember(seed: u64) {
    let _ = std::fs::write(last_seed_file(), format!("{seed:#x}\n"));
}

/// A random 32-bit seed.
pub(crate) fn random() -> u64 {
    use std::hash::{BuildHasher, Hasher};
    std::collections::hash_map::RandomState::new().build_hasher().finish() & 0xffff_ffff
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_are_decimal_hex_or_last() {
        assert_eq!("17".parse(), Ok(SeedArg::Number(17)));
        assert_eq!("0x1F".parse(), Ok(SeedArg::Number(31)));
        assert_eq!("last".parse(), Ok(SeedArg::Last));
        assert!("1f".parse::<SeedArg>().is_err());
    }

    #[test]
    fn shard_index_must_be_below_the_shard_count() {
        assert_eq!("1/4".parse(), Ok(Shard { nth: 1, of: 4 }));
        assert!(["4/4", "0/0", "1", "a/2", "-1/2"].iter().all(|bad| bad.parse::<Shard>().is_err()));
    }
}
