//! Runs with SASL, ACLs and quotas.

#![expect(clippy::disallowed_types, reason = "the test reads what the trace sink has collected")]

use std::cell::RefCell;
use std::rc::Rc;

use tidelog_sim::{Fault, Line, Options, Plan, SECOND, Shape, Target, Verdict, World};

use crate::fixtures::{plain, plan};

#[test]
fn traces_and_recordings_hold_no_password_or_token() {
    let mut scenario = plain(1, 15);
    scenario.variations.security = true;
    let plan = plan([(8, Fault::Kill { target: Target::Node(1), down: SECOND })]);
    let trace = Rc::new(RefCell::new(String::new()));
    let lines = Rc::clone(&trace);
    let sink = Box::new(move |line: Line| lines.borrow_mut().push_str(&line.text));
    let mut world = World::new(scenario, plan, Options { trace: Some(sink), ..Options::default() });
    world.start_recording(None);
    world.run();
    let outcome = world.outcome();
    assert_eq!(outcome.verdict, Verdict::Pass, "{:?}", outcome.findings);
    for situation in ["logged_in", "login_failed", "reauthenticated", "request_allowed", "request_denied"] {
        assert!(world.tally().marks.contains_key(situation), "{situation}");
    }
    let as_numbers = format!("{:?}", b"marked-secret");
    for text in [trace.take(), format!("{:?}", world.into_recording(outcome))] {
        assert!(text.contains("SaslAuthenticate"));
        assert!(!text.contains("marked-secret") && !text.contains(as_numbers.trim_matches(['[', ']'])));
    }
}

#[test]
fn bursts_far_above_a_quota_are_delayed_and_not_rejected() {
    let reached = (1..=20).any(|seed| {
        let mut scenario = Shape::focused(Some(1), &["security".to_owned()]).unwrap().draw(seed);
        scenario.variations.quota_bursts = true;
        let plan = Plan::draw(&scenario);
        let mut world = World::new(scenario, plan, Options::default());
        world.run();
        let outcome = world.outcome();
        assert_eq!(outcome.verdict, Verdict::Pass, "seed {seed}: {:?}", outcome.findings);
        world.tally().marks.contains_key("write_far_above_quota")
    });
    assert!(reached);
}
