//! A controlled shutdown, in three stages:
//!
//! 1. The broker transfers its leaderships.
//! 2. Its replicas take checkpoints, so that few records depend on the journal.
//! 3. It ignores its peers, and closes the journal. Damage in the last block would look like a torn write, so that block
//!    must be empty.
//!
//! Each stage has a deadline, and a broker that misses it has lost nothing: the next start is then as after a crash.

use super::{Broker, Phase};
use crate::effect::Effects;
use crate::mutants::Mutant;
use crate::time::{Duration, Instant};

const TRANSFERS_MAX: Duration = Duration::from_secs(1);
const CHECKPOINTS_MAX: Duration = Duration::from_secs(4);
const CLOSE_MAX: Duration = Duration::from_secs(1);
/// A replica that is in a checkpoint when the first round starts needs a second. More would chase a busy leader.
const CHECKPOINT_ROUNDS: u8 = 2;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Transferring,
    Checkpointing { rounds_left: u8 },
    Closing,
}

/// The progress of a shutdown.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shutdown {
    stage: Stage,
    deadline: Instant,
}

impl Shutdown {
    pub(super) fn begin(now: Instant) -> Self {
        Self { stage: Stage::Transferring, deadline: now + TRANSFERS_MAX }
    }

    pub(super) fn ignores_peers(self) -> bool {
        self.stage == Stage::Closing
    }

    /// Does the work of one step. Returns true once the broker should halt.
    pub(super) fn advance(&mut self, broker: &mut Broker, out: &mut Effects) -> bool {
        if !matches!(broker.phase, Phase::Running) {
            return true;
        }
        let now = broker.now.mono;
        if self.stage == Stage::Transferring && (now >= self.deadline || transfer_leaderships(broker, out)) {
            let stage = Stage::Checkpointing { rounds_left: CHECKPOINT_ROUNDS };
            *self = Self { stage, deadline: now + CHECKPOINTS_MAX };
        }
        if let Stage::Checkpointing { rounds_left } = &mut self.stage {
            let is_possible = now < self.deadline && !broker.has_full_disk();
            if is_possible && *rounds_left > 0 && !is_checkpointing(broker) {
                *rounds_left -= 1;
                broker.replicas.checkpoint_all();
            }
            if !is_possible || !is_checkpointing(broker) {
                *self = Self { stage: Stage::Closing, deadline: now + CLOSE_MAX };
            }
        }
        self.stage == Stage::Closing && (now >= self.deadline || broker.storage.journal().close())
    }
}

fn is_checkpointing(broker: &Broker) -> bool {
    broker.replicas.iter().any(|(_, replica)| replica.is_checkpointing())
}

/// Starts a leadership transfer in every Raft group where another broker can take over. Returns whether none is left.
fn transfer_leaderships(broker: &mut Broker, out: &mut Effects) -> bool {
    let mutants = broker.config.mutants;
    if mutants.planted(Mutant::StopKeepsLeading) {
        return true;
    }
    let leads = broker.replicas.transfer_all_leadership(broker.now.mono, &broker.config);
    broker.settle(out);
    !leads && !mutants.planted(Mutant::StopLingers)
}
