//! Checks that the controller executes each command exactly once.
//!
//! A broker resends a command until it sees it applied, so the log may contain it several times. Clients would rarely
//! notice a second execution: the topic would have to be deleted or altered between the two.

use std::collections::BTreeMap;

use tidelog_broker::controller::ORIGIN_WINDOW;
use tidelog_broker::controller::command::Origin;
use tidelog_broker::event::CommandOutcome;
use tidelog_protocol::id::{Index, RaftGroupId};

use super::group::At;
use crate::violation::Violations;
use crate::{Details, Subject};

/// No broker issues this many commands between restarts, so higher sequence numbers come from another disk.
const COMMANDS_PER_BOOT_MAX: u64 = 1 << 24;

/// The index at which each command was executed, and the first broker to report it.
#[derive(Debug, Default)]
pub(super) struct Commands(BTreeMap<Origin, (Index, At)>);

impl Commands {
    /// Checks the outcome of applying the command from `origin` in the entry at `index`.
    pub(super) fn applied(
        &mut self,
        at: At,
        index: Index,
        origin: Origin,
        outcome: CommandOutcome,
        violations: &mut Violations,
    ) {
        let Origin { node, boot, sequence } = origin;
        let name = || format!("Command {sequence} of broker {node} (boot {boot})");
        let subjects = || [Subject::RaftGroup(RaftGroupId::CONTROLLER), Subject::Entry(index)];
        match outcome {
            CommandOutcome::Decided => {
                let (first, when) = *self.0.entry(origin).or_insert((index, at));
                if first != index {
                    violations.add("command-twice", String::new(), || {
                        let facts = [(when, first), (at, index)]
                            .map(|(at, index)| at.fact(format!("executes the command in entry {index}")));
                        let details = Details::new(
                            format!("one execution, at entry {first}"),
                            format!("another at entry {index}"),
                        );
                        (
                            format!(
                                "{} was executed by the controller at entry {first}, and again at entry {index}.",
                                name()
                            ),
                            details.about(subjects()).facts(facts),
                        )
                    });
                }
            }
            CommandOutcome::Repeated => {
                let later = |by| Origin { sequence: sequence.saturating_add(by), ..origin };
                let overtaken = self.0.range(later(ORIGIN_WINDOW)..=later(COMMANDS_PER_BOOT_MAX)).next().is_some();
                if !overtaken && !self.0.contains_key(&origin) {
                    violations.add("command-ignored", String::new(), || {
                        let details = Details::new("the command is executed", "it is skipped")
                            .about(subjects())
                            .fact(at.fact(format!("skips the command in entry {index} as a duplicate")));
                        (format!("{} was skipped as a duplicate, but had never been executed.", name()), details)
                    });
                }
            }
            CommandOutcome::Stands => drop(self.0.entry(origin).or_insert((index, at))),
            CommandOutcome::OtherBoot | CommandOutcome::OtherDisk => {}
        }
    }
}
