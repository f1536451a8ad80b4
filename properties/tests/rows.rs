//! The checker of the lines that pass through connectors.

use tidelog_properties::Rows;
use tidelog_properties::violation::kinds;

fn check(file: &str, ordered: bool) -> Vec<&'static str> {
    let mut rows = Rows::default();
    ["a", "b", "bad", "c"].iter().for_each(|line| rows.written(line.as_bytes(), *line == "bad"));
    rows.arrived(file.as_bytes(), ordered);
    kinds(&rows.violations())
}

#[test]
fn lines_may_repeat_but_not_be_lost_or_skipped() {
    assert_eq!(check("a\nb\nc\n", true), [""; 0]);
    assert_eq!(check("a\nb\na\nb\nc\nb\nc\n", true), [""; 0]);
    assert_eq!(check("a\nb\n", true), ["row-lost"]);
    assert_eq!(check("a\nc\nb\nc\n", true), ["row-skipped"]);
    assert_eq!(check("a\nb\nc\nx\n", true), ["row-unknown"]);
    assert_eq!(check("a\nb\nc", true), ["row-lost", "row-unknown"], "a line must end with a newline");
    assert_eq!(check("c\na\nb\n", false), [""; 0], "lines on different paths may be reordered");
    assert_eq!(check("c\na\n", false), ["row-lost"]);
}

#[test]
fn only_interrupted_lines_may_be_overtaken() {
    let check = |file: &str| {
        let mut rows = Rows::default();
        ["a", "b"].iter().for_each(|line| rows.written(line.as_bytes(), false));
        rows.interrupt(b"a\n");
        ["c", "d"].iter().for_each(|line| rows.written(line.as_bytes(), false));
        rows.arrived(file.as_bytes(), true);
        kinds(&rows.violations())
    };
    assert_eq!(check("a\nc\nb\nd\n"), [""; 0]);
    assert_eq!(check("a\nb\nd\nc\n"), ["row-skipped"]);
    assert_eq!(check("a\nc\nd\n"), ["row-lost"]);
}

#[test]
fn exactly_once_source_must_not_commit_a_line_twice() {
    let mut rows = Rows::default();
    ["b", "a"].iter().for_each(|line| rows.committed(line.as_bytes()));
    assert_eq!(kinds(&rows.violations()), [""; 0]);
    rows.committed(b"b");
    assert_eq!(kinds(&rows.violations()), ["row-repeated"]);
}

#[test]
fn rejected_lines_must_reach_the_dead_letter_queue() {
    let mut rows = Rows::default();
    [("a", false), ("b", true), ("c", true)].iter().for_each(|(line, refused)| rows.written(line.as_bytes(), *refused));
    let progress = |file: &[u8]| [rows.ends(file, true), rows.ends(file, false), rows.is_whole(file, true)];
    assert_eq!(
        (progress(b"a\n"), progress(b"c\n"), progress(b"c\nb\n")),
        ([false, true, false], [true, false, false], [true, false, true])
    );
    rows.letters(b"b\nc\nb\n");
    assert_eq!(kinds(&rows.violations()), [""; 0]);
    rows.letters(b"c\n");
    assert_eq!(kinds(&rows.violations()), ["letter-lost"]);
}
