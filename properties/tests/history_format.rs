//! Histories written by older versions stay readable, and what is no history is refused.

use proptest::prelude::*;
use tidelog_properties::client::check_history_counting;
use tidelog_properties::history::{Op, Outcome, ReadError};
use tidelog_properties::violation::kinds;
use tidelog_properties::{History, check_history, check_history_detailed};

const GOLDEN: &str = include_str!("golden/history-v1.jsonl");

#[test]
fn the_golden_history_reads_and_writes_the_same() {
    let history = History::from_json_lines(GOLDEN).expect("the golden history is readable");
    assert_eq!(history.to_json_lines(), GOLDEN);
    assert_eq!(history.records().len(), 11);
    assert!(matches!(&history.records()[1].op, Op::Send(send) if send.value == 1 && send.idempotent));
    assert_eq!(history.records()[1].retries, 1);
    assert!(matches!(history.records()[2].completed, Some((_, Outcome::Unknown { .. }))));
    assert!(history.records()[10].completed.is_none());
    assert_eq!(kinds(&check_history(&history)), ["lost-write"]);
}

#[test]
fn what_is_no_history_is_refused() {
    assert_eq!(History::from_json_lines(""), Err(ReadError::NoHeader));
    assert_eq!(History::from_json_lines("{\"x\":1}\n"), Err(ReadError::NoHeader));
    assert_eq!(History::from_json_lines("{\"tidelog_history\":2}\n"), Err(ReadError::Version(2)));
    let line = |text: &str| match History::from_json_lines(text) {
        Err(ReadError::Line { number, .. }) => number,
        other => panic!("{other:?}"),
    };
    assert_eq!(line("{\"tidelog_history\":1}\n\n{\n"), 3);
    let invoke = r#"{"invoke":{"id":1,"process":1,"time":0,"op":{"delete_topic":{"topic":"t"}}}}"#;
    assert_eq!(line(&format!("{{\"tidelog_history\":1}}\n{invoke}\n")), 2);
    assert_eq!(line("{\"tidelog_history\":1}\n{\"retry\":{\"id\":0,\"time\":0}}\n{\"reboot\":{}}\n"), 3);
}

#[test]
fn whitespace_that_editors_add_does_not_change_a_history() {
    let edited = format!("\u{feff}// title\r\n{}", GOLDEN.replace('\n', " \r\n\r\n  "));
    assert_eq!(History::from_json_lines(&edited).expect("valid"), History::from_json_lines(GOLDEN).expect("valid"));
}

#[test]
fn long_topics_and_unterminated_comments_are_refused() {
    let invoke = r#"{"invoke":{"id":0,"process":1,"time":0,"op":{"delete_topic":{"topic":"T"}}}}"#;
    for line in [invoke.replace('T', &"t".repeat(513)), "/* ".repeat(1_000_000)] {
        let result = History::from_json_lines(&format!("{{\"tidelog_history\":1}}\n{line}"));
        assert!(matches!(result, Err(ReadError::Line { number: 2, .. })), "{result:?}");
    }
}

/// Replaces some numbers of the golden history, other than ids, with the limits of their types.
fn with_extremes(choices: &[usize]) -> String {
    let mut text = String::new();
    for (piece, choice) in GOLDEN.split_inclusive(':').zip(choices.iter().cycle()) {
        let rest = piece.trim_start_matches(|it: char| it == '-' || it.is_ascii_digit());
        let extremes: &[i128] = match text.rsplit('"').nth(1) {
            Some("offset" | "from_offset" | "next" | "before" | "timestamp") => &[i64::MIN.into(), -1, i64::MAX.into()],
            Some("process" | "producer" | "consumer" | "value" | "session") => &[0, u64::MAX.into()],
            Some("time") => &[0, i64::MAX.into()],
            Some("partition" | "partitions") => &[i32::MAX.into()],
            _ => &[],
        };
        text += &extremes.get(*choice).filter(|_| rest != piece).map_or(piece.to_owned(), |it| format!("{it}{rest}"));
    }
    text
}

proptest! {
    #[test]
    fn extreme_numbers_are_checked_with_bounded_work(choices in prop::collection::vec(0..6usize, 200)) {
        let history = History::from_json_lines(&with_extremes(&choices)).expect("the numbers are in range");
        prop_assert!(check_history_counting(&history).1 < 1_000);
        for violation in check_history_detailed(&history) {
            let details = violation.details;
            prop_assert!(details.expected != details.observed && !details.facts.is_empty(), "{details:?}");
        }
    }
}
