//! Keeps a cluster that was restored from a backup from reusing ids. It is public only for tidelog's own crates.
//!
//! Nothing records which ids were issued after a backup, either by the original or by other restores of its backups.
//! Each counter therefore skips a margin, which the original has not used up, and then a random distance, which
//! separates it from the other restores. The randomness is in the cluster id, so all nodes and services agree on it,
//! at any feature level.

use crate::id::ClusterId;
use crate::rng::mix;

/// The last bits of a restored cluster's id are a hash of the others. One in 2^24 other clusters looks restored by
/// chance, which only makes its services skip some ids.
const CHECK_MASK: u64 = (1 << 24) - 1;
/// The shares of a counter's unused values that make up the margin, and the longest random distance. Because they are
/// shares, a hundred restores in a row still leave millions of values of 31 bits.
const MARGIN_DIVISOR: u64 = 1_024;
const DISTANCE_DIVISOR: u64 = 16;

/// The id of a cluster that a restore has created.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RestoredCluster {
    /// The same in all restored clusters as in their original, because topic ids derive from it.
    inherited: u64,
    own: u64,
}

fn halves(id: ClusterId) -> (u64, u64) {
    let number = u128::from_be_bytes(id.0);
    ((number >> u64::BITS) as u64, number as u64)
}

impl RestoredCluster {
    /// Returns the cluster that a restore with this random number creates from a backup of `original`.
    pub fn new(original: ClusterId, random: u64) -> Self {
        let (inherited, former) = halves(original);
        Self::with_check(inherited, mix(random ^ mix(former)))
    }

    fn with_check(inherited: u64, own: u64) -> Self {
        let random = own & !CHECK_MASK;
        // Without the inversion, the zero id would pass the check.
        Self { inherited, own: random | (!mix(inherited ^ mix(random)) & CHECK_MASK) }
    }

    /// Returns `None` unless a restore has created the cluster.
    pub fn of(id: ClusterId) -> Option<Self> {
        let (inherited, own) = halves(id);
        let expected = Self::with_check(inherited, own);
        (expected.own == own).then_some(expected)
    }

    /// Like [`Self::of`], for the text in a Metadata response.
    pub fn parse(id: &str) -> Option<Self> {
        Self::of(ClusterId(u128::from_str_radix(id, 16).ok()?.to_be_bytes()))
    }

    /// Returns the cluster's id.
    pub fn id(self) -> ClusterId {
        ClusterId((u128::from(self.inherited) << u64::BITS | u128::from(self.own)).to_be_bytes())
    }

    /// Returns a random number that belongs to this restore.
    pub fn random(self) -> u64 {
        mix(self.own)
    }

    /// Returns the value from which a counter continues that was at `last` in the backup, and cannot exceed `max`. A
    /// higher `last` gives no lower result.
    pub fn skip(self, last: u64, max: u64) -> u64 {
        let unused = max.saturating_sub(last);
        let distance = u128::from(self.random()) / u128::from(DISTANCE_DIVISOR);
        let margin = (1_u128 << u64::BITS) / u128::from(MARGIN_DIVISOR);
        last + ((u128::from(unused) * (margin + distance)) >> u64::BITS) as u64
    }

    /// [`Self::skip`] for the ids and epochs that have 31 bits in Kafka's protocols.
    pub fn skip_i32(self, last: i32) -> i32 {
        self.skip(last.max(0) as u64, i32::MAX as u64) as i32
    }
}
