//! Commands for the controller. A broker sends each until it sees it applied, so one may stand in the log many times, and is decided once.
//! Few clients would notice otherwise: it takes a topic that is deleted or altered between the two.

use std::collections::BTreeMap;

use tidelog_core::controller::ORIGIN_WINDOW;
use tidelog_core::controller::command::Origin;
use tidelog_core::event::CommandOutcome;
use tidelog_core::id::Index;

use super::group::At;
use crate::violation::Verdict;

/// No life of a broker makes so many commands: higher numbers are of another disk.
const LIFE_MAX: u64 = 1 << 24;

/// Where each command was decided, and who said so first.
#[derive(Debug, Default)]
pub(super) struct Commands(BTreeMap<Origin, (Index, At)>);

impl Commands {
    /// A broker has applied the entry at `index`, which holds the command of this origin.
    pub(super) fn ruled(
        &mut self,
        at: At,
        index: Index,
        origin: Origin,
        ruling: CommandOutcome,
        verdict: &mut Verdict,
    ) {
        let Origin { node, boot, sequence } = origin;
        let name = || format!("Command {sequence} of broker {node} in its boot {boot}");
        match ruling {
            CommandOutcome::Decided => {
                let (first, when) = *self.0.entry(origin).or_insert((index, at));
                if first != index {
                    verdict.add("command-twice", String::new(), || {
                        let proof =
                            [(when, first), (at, index)].map(|(at, index)| at.says(format_args!("entry {index}")));
                        (
                            format!("{} is decided at entry {first} of the controller, and again at {index}.", name()),
                            proof.into(),
                        )
                    });
                }
            }
            CommandOutcome::Repeated => {
                let later = |by| Origin { sequence: sequence.saturating_add(by), ..origin };
                let overtaken = self.0.range(later(ORIGIN_WINDOW)..=later(LIFE_MAX)).next().is_some();
                if !overtaken && !self.0.contains_key(&origin) {
                    verdict.add("command-ignored", String::new(), || {
                        let proof = vec![at.says(format_args!("entry {index}"))];
                        (format!("{} is taken for a repetition, and was never decided.", name()), proof)
                    });
                }
            }
            CommandOutcome::Stands => drop(self.0.entry(origin).or_insert((index, at))),
            CommandOutcome::OtherBoot | CommandOutcome::OtherDisk => {}
        }
    }
}
