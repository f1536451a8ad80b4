//! Tests of `show`, `explain`, `check`, and of the options that select a run. `.ci/browser` tests the page itself.

use std::fs;

use serde_json::Value;

use crate::command::{file, run_command, usage_error};

fn saved_run(name: &str) -> String {
    format!("{}/seeds/{name}.txt", env!("CARGO_MANIFEST_DIR"))
}

fn path(name: &str) -> String {
    file(name).to_str().expect("the path is text").to_owned()
}

/// Runs `show`, and returns its output and the page. `show` fails if recording changes the trace.
fn show(arguments: &[&str], page: &str) -> (String, String) {
    let (code, stdout, stderr) = run_command(&[&["show", "-o", &path(page)], arguments].concat());
    assert_eq!(code, 0, "{arguments:?}: {stderr}");
    (stdout, fs::read_to_string(file(page)).expect("the page was written"))
}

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

#[cfg(feature = "mutants")]
mod planted {
    use super::*;

    /// Asserts that the key events of a saved run contain these phrases, in this order and in different rows.
    #[track_caller]
    fn assert_key_events(name: &str, phrases: &[&str]) {
        let (stdout, page) = show(&[&saved_run(name)], &format!("{name}.html"));
        let mut rows = stdout.lines().filter(|line| line.contains(" s  step "));
        assert!((3..=12).contains(&rows.clone().count()), "{stdout}");
        for phrase in phrases {
            assert!(rows.any(|row| row.contains(phrase)), "`{phrase}` is missing or out of order:\n{stdout}");
            assert!(page.contains(phrase), "`{phrase}` is not on the page");
        }
    }

    #[test]
    fn key_events_of_a_forgotten_vote() {
        assert_key_events("vote-forgotten", &["voted for replica 1", "elected", "loses power", "restarts", "no vote"]);
    }

    #[test]
    fn key_events_of_an_ignored_disk_error() {
        assert_key_events("sync-error-ignored", &["Fault: the disk", "begins the write", "I/O error", "continues"]);
    }

    #[test]
    fn key_events_of_an_uncommitted_read() {
        assert_key_events("fetch-past-watermark", &["receives Produce", "in memory", "responds to Fetch"]);
    }

    #[test]
    fn key_events_of_a_compacted_value() {
        assert_key_events("empty-value-deletes", &["an empty value", "tombstones", "compacts table-0", "skips offset"]);
    }

    #[test]
    fn key_events_of_a_torn_transaction() {
        assert_key_events("marker-before-prepare", &["receives EndTxn", "commit marker", "cut off", "abort marker"]);
    }

    #[test]
    fn key_events_of_a_task_with_two_owners() {
        assert_key_events("task-outlives-lease", &["cut off from the brokers", "new owner", "still running"]);
    }

    #[test]
    fn saved_run_remembers_its_bug_and_shape() {
        let (saved, shape) = (path("remembered.txt"), "--mutant ack-before-sync --brokers 4 --workload groups");
        let run: Vec<&str> = ["run", "--seed", "1", "--save", &saved].into_iter().chain(shape.split(' ')).collect();
        let (code, stdout, _) = run_command(&run);
        assert!(code == 2 && stdout.contains(&format!(" -- show 0x1 {shape} -o failure.html\n")), "{stdout}");
        assert!(fs::read_to_string(&saved).expect("text").contains("\nscenario brokers 4\n"));
        let (code, shrunk, stderr) = run_command(&["shrink", &saved]);
        assert!(code == 0 && shrunk.contains("\nfailed mutant ack-before-sync\n"), "{stderr}");
    }

    #[test]
    fn explain_names_the_fault_that_a_failure_needs() {
        let (_, stdout, _) = run_command(&["explain", &saved_run("vote-forgotten"), "--runs", "20"]);
        let (_, conclusion) = stdout.split_once("The failure became likely").unwrap_or_else(|| panic!("{stdout}"));
        assert!(conclusion.contains("power"), "{stdout}");
        let (_, stdout, _) = run_command(&["explain", &saved_run("ack-before-sync"), "--runs", "20"]);
        assert!(stdout.contains("from step 0, 20 of 20 runs"), "{stdout}");
    }
}
