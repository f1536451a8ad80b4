//! Tests of `show`, `explain`, `check`, and of the options that select a run. `.ci/browser` tests the page itself.

use std::fs;

use serde_json::Value;

use crate::fixtures::command::{file, path, run_command, saved_run, show, usage_error};

#[test]
fn passing_run_gives_the_same_page_twice() {
    let arguments = [&saved_run("ack-before-sync"), "--no-mutant"];
    let (stdout, page) = show(&arguments, "passing.html");
    assert!(stdout.contains("does not fail") && page.contains("No check failed."), "{stdout}");
    assert!(page == show(&arguments, "passing.html").1);
    assert!(usage_error(&[&["explain"], &arguments[..]].concat()).contains("nothing to explain"));
}

#[test]
fn page_does_not_replace_its_saved_run() {
    let copy = path("shown-run.txt");
    fs::copy(saved_run("ack-before-sync"), &copy).expect("the directory is writable");
    assert!(usage_error(&["show", &copy, "-o", &copy]).contains("would replace the saved run"));
}

#[test]
#[cfg(not(feature = "mutants"))]
fn normal_build_refuses_a_run_with_a_bug_that_it_lacks() {
    for command in ["replay", "shrink", "explain"] {
        let error = usage_error(&[command, &saved_run("vote-forgotten")]);
        assert!(error.contains("planted bug vote-forgotten") && error.contains("--features mutants"), "{error}");
    }
}

#[test]
fn state_is_a_table_with_the_requested_number_of_brokers() {
    let (_, stdout, _) =
        run_command(&["replay", "3", "--brokers", "2", "--focus", "groups", "--until", "1000", "--state"]);
    let tables: Vec<Vec<&str>> = stdout.split("\n\n").map(|table| table.lines().collect()).collect();
    assert!(tables[0].len() == 3 && tables[0][0].starts_with("broker  connections"), "{stdout}");
    assert!(tables[1][0].ends_with("high watermark") && tables[1][1].starts_with("the metadata log"), "{stdout}");
}

#[test]
fn invalid_shape_is_rejected() {
    assert!(usage_error(&["run", "--brokers", "0"]).contains("invalid number of brokers 0"));
    assert!(usage_error(&["run", "--workload", "groups,nothing"]).contains("transactions"));
    assert!(usage_error(&["replay", &saved_run("vote-forgotten"), "--brokers", "3"]).contains("only to a seed"));
}

#[test]
fn check_gives_a_verdict_on_the_history_in_the_manual() {
    let manual =
        fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/test/property-tests.md")).expect("text");
    let example = manual.lines().skip_while(|line| !line.starts_with(r#"{"tidelog_history""#));
    let lines: Vec<&str> = example.take_while(|line| line.starts_with('{')).collect();
    let check = |lines: &[&str]| {
        fs::write(file("history.jsonl"), lines.join("\r\n")).expect("the file is writable");
        run_command(&["check", &path("history.jsonl"), "--json"])
    };
    let (code, stdout, _) = check(&lines);
    let report: Value = serde_json::from_str(&stdout).expect("one object");
    assert_eq!((code, &report["violations"][0]["property"]), (3, &"lost-write".into()));
    assert_eq!([check(&lines[..3]).0, check(&lines[..1]).0], [0, 7]);
    for invalid in ["{", &lines[2].replace("offset", "ofset")] {
        let (code, _, stderr) = check(&[lines[0], lines[1], invalid]);
        assert!(code == 1 && stderr.contains("line 3"), "{stderr}");
    }
}
