//! A command for the controller is decided once: neither twice, nor never.

use tidelog_broker::controller::ORIGIN_WINDOW;
use tidelog_broker::controller::command::Origin;
use tidelog_broker::event::{CommandOutcome, Event};
use tidelog_properties::whitebox::Whitebox;
use tidelog_protocol::id::{Index, NodeId};

/// Returns the violations in a log of these command numbers and outcomes, which two brokers apply in turn.
fn violations_of(log: &[(u64, CommandOutcome)]) -> Vec<String> {
    let mut whitebox = Whitebox::new();
    for node in [NodeId(1), NodeId(2)] {
        for (index, (sequence, outcome)) in (1..).zip(log) {
            let origin = Origin { node: NodeId(3), boot: 1, sequence: *sequence };
            whitebox.observe(index, node, &Event::Commanded { index: Index(index), origin, ruling: *outcome });
        }
    }
    whitebox.violations().iter().map(|violation| violation.kind.to_string()).collect()
}

#[test]
fn a_command_may_stand_in_the_log_often_and_is_decided_once() {
    let once = [
        (7, CommandOutcome::OtherBoot),
        (8, CommandOutcome::Decided),
        (7, CommandOutcome::Decided),
        (7, CommandOutcome::Repeated),
        (8, CommandOutcome::Stands),
    ];
    assert!(violations_of(&once).is_empty());
    for first in [CommandOutcome::Decided, CommandOutcome::Stands] {
        assert_eq!(violations_of(&[(7, first), (7, CommandOutcome::Decided)]), ["command-twice"]);
    }
}

#[test]
fn a_new_command_is_taken_for_a_repetition_only_behind_many_later_ones_of_its_disk() {
    let behind = |by| violations_of(&[(7 + by, CommandOutcome::Decided), (7, CommandOutcome::Repeated)]);
    assert!(behind(ORIGIN_WINDOW).is_empty());
    assert_eq!(behind(ORIGIN_WINDOW - 1), ["command-ignored"]);
    assert_eq!(behind(1 << 40), ["command-ignored"]);
}
