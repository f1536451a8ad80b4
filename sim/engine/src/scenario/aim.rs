//! A fault that is aimed at a commit point. Only a search adds one, to repeat a run that has passed such a point.

use serde::{Deserialize, Serialize};
use tidelog_broker::commit_point::CommitPoint;

/// The commit point of a run at which a fault strikes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Aim {
    pub(crate) point: CommitPoint,
    /// The number of earlier passes of this kind of point, by any process.
    pub(crate) nth: u32,
    pub(crate) fault: AimedFault,
}

/// What happens at a commit point. A number is the position of an operation among those in flight.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum AimedFault {
    Operation(u8, Mishap),
    Crash,
    /// The clients start no further operation while the faults last.
    Quiet,
}

/// What happens to an operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Mishap {
    /// It reports an error, although it may have taken effect.
    Fails,
    /// It takes longer than an election.
    Hangs,
    /// It never takes effect, or its object is gone.
    IsLost,
}

impl Mishap {
    pub(crate) const ALL: [Self; 3] = [Self::Fails, Self::Hangs, Self::IsLost];

    /// Returns the end of a sentence whose subject is the operation.
    pub(crate) fn verb(self) -> &'static str {
        match self {
            Self::Fails => "fails",
            Self::Hangs => "hangs",
            Self::IsLost => "is lost",
        }
    }
}
