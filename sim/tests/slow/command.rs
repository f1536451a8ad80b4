//! Tests of the `tidelog-sim` binary that run whole seeds or need planted bugs.
#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "the tests run a binary and write its input files"
)]

use serde_json::Value;

use crate::fixtures::command::{file, path, run_command, saved_run, usage_error};

#[cfg(feature = "mutants")]
mod planted {
    use tidelog_sim::{Feature, Scenario};

    use super::*;

    /// Every seed catches this bug before the first record is acknowledged.
    const BUG: [&str; 2] = ["--mutant", "ack-before-sync"];

    #[test]
    fn search_saves_one_run_of_each_failure_for_replay() {
        let (report, run) = (path("planted-search.json"), saved_run("ack-before-sync"));
        let _ = std::fs::remove_file(&report);
        let fuzz = ["fuzz", "--report", &report, "--runs", "2", "--corpus", &run, "--corpus", &run];
        let (code, stdout, _) = run_command(&[&fuzz[..], &BUG].concat());
        let report: Value = serde_json::from_slice(&std::fs::read(&report).expect("it was written")).expect("JSON");
        let saved: Vec<&String> = report["failed_branches"].as_object().expect("an object").keys().collect();
        assert_eq!((code, report["branches"].as_u64(), saved.len()), (2, Some(2), 1), "{stdout}");
        let (code, stdout, _) = run_command(&["replay", saved[0]]);
        assert!(code == 2 && !stdout.contains("when it was saved"), "{stdout}");

        let corpus = std::fs::read_to_string(path("planted-search.corpus.txt")).expect("it was written");
        assert_eq!(corpus.lines().filter(|line| *line == "end").count(), 2, "the failing runs stay");
        std::fs::write(saved[0], "shrunk").expect("it is writable");
        assert_eq!(run_command(&[&fuzz[..], &BUG].concat()).0, 2);
        assert_eq!(std::fs::read_to_string(saved[0]).expect("it stays"), "shrunk");
    }

    #[test]
    fn unknown_bug_error_suggests_similar_names() {
        let stderr = usage_error(&["run", "--mutant", "ack-befor-sync", "--seeds", "1"]);
        assert!(stderr.contains("unknown planted bug `ack-befor-sync`; similar names: ack-before-sync, "), "{stderr}");
        assert!(usage_error(&["mutants", "ack-befor-sync"]).contains("ack-before-sync"));
    }

    #[test]
    fn options_of_earlier_releases_still_work() {
        let (code, stdout, _) = run_command(&["mutants", "--list", "--only", "carry-truncates"]);
        assert!(code == 0 && stdout.lines().count() == 1 && stdout.starts_with("rewrite-truncates "), "{stdout}");
        let (code, stdout, _) = run_command(&["replay", "1", "--until", "10", "--mutant", "carry-truncates"]);
        assert!(code == 7 && stdout.starts_with("CUT SHORT"), "{stdout}");
    }

    #[test]
    fn keep_going_lists_and_totals_every_failure() {
        let run = ["run", "--seed", "1", "--seeds", "4", "--keep-going"];
        let (code, stdout, _) = run_command(&[&run[..], &BUG[..]].concat());
        assert_eq!(code, 2, "{stdout}");
        let lines: Vec<&str> = stdout.lines().collect();
        assert!(stdout.contains("\n4 seeds from 0x1: 0 passed, 4 failed, 0 vacuous; "), "{stdout}");
        assert_eq!(lines.last(), Some(&"     4  invariant/durable-early, first at seed 0x1"), "{stdout}");

        let (_, stdout, _) = run_command(&[&run[..], &BUG[..], &["--json"]].concat());
        let json: Value = serde_json::from_str(&stdout).expect("one object");
        let failures = json["failures"].as_array().expect("a list");
        let seeds: Vec<u64> = failures.iter().filter_map(|failure| failure["seed"].as_u64()).collect();
        assert_eq!(seeds, [1, 2, 3, 4]);
        for failure in failures {
            assert_eq!(failure["oracle"], "durable-early");
            assert!(failure["sentence"].as_str().is_some_and(|sentence| sentence.contains("durable")), "{failure}");
            let replay = failure["replay"].as_str().expect("a command");
            let seed = failure["seed"].as_u64().expect("a number");
            assert!(replay.ends_with(&format!("replay {seed:#x} --mutant ack-before-sync")), "{replay}");
        }
    }

    #[test]
    fn printed_replay_command_reproduces_the_failure() {
        let saved = file("saved run");
        let path = saved.to_str().expect("text");
        let replay_line = |stdout: &str| {
            let line = stdout.lines().find_map(|line| line.strip_prefix("replay: "));
            line.unwrap_or_else(|| panic!("no command in {stdout}")).to_owned()
        };
        let (code, stdout, _) = run_command(&[&["run", "--seed", "2", "--save", path][..], &BUG[..]].concat());
        assert_eq!(code, 2);
        let command = replay_line(&stdout);
        let (first, rest) = command.split_once(" -- ").expect("arguments");
        assert_eq!(
            first.replace(" --release", "").replace(" --profile sim", ""),
            "cargo run --bin tidelog-sim --features mutants"
        );
        let words: Vec<&str> = rest.split(' ').collect();
        let (code, stdout, _) = run_command(&words);
        assert_eq!((code, &replay_line(&stdout)), (2, &command));
        let (code, stdout, _) = run_command(&[&["replay", path][..], &BUG[..]].concat());
        assert_eq!(code, 2);
        assert_eq!(replay_line(&stdout), format!("{first} -- replay '{path}' --mutant ack-before-sync"));
    }

    #[test]
    fn report_names_the_focus_and_a_focused_run_shrinks() {
        let run = ["run", "--seed", "5", "--jobs", "1", "--focus", "groups,transactions"];
        let (code, stdout, _) = run_command(&[&run[..], &BUG[..]].concat());
        assert!(code == 2 && stdout.contains("\nfocus:  transactions, groups\n"), "{stdout}");
        let replay = stdout.lines().find_map(|line| line.split_once(" -- replay ")).expect("a command").1;
        assert_eq!(replay, "0x5 --mutant ack-before-sync --focus groups,transactions");
        let (code, _, stderr) = run_command(&["shrink"].into_iter().chain(replay.split(' ')).collect::<Vec<_>>());
        assert!(code == 0 && stderr.contains("1-minimal"), "{stderr}");
    }

    #[test]
    fn printed_replay_command_repeats_without() {
        let run = ["run", "--seed", "2", "--without", "wipe,pause", "--without", "tables"];
        let (code, stdout, _) = run_command(&[&run[..], &BUG[..]].concat());
        let replay = "replay 0x2 --mutant ack-before-sync --without wipe,pause,tables";
        assert!(code == 2 && stdout.contains(&format!(" -- {replay}\n")), "{stdout}");
        let (code, replayed, _) = run_command(&replay.split(' ').collect::<Vec<_>>());
        assert_eq!((code, replayed), (2, stdout));
    }

    #[test]
    fn the_table_of_planted_bugs_is_printed_and_written() {
        let table = file("planted.tsv");
        std::fs::write(&table, "ack-before-sync\t0x99\tstuck\nvote-before-sync\t0x7\tvote-twice\n")
            .expect("the file is writable");
        let path = table.to_str().expect("text");
        let search = ["mutants", "ack-before-sync", "--starts", "3", "--budget", "2", "--json", "--write", path];
        let (code, stdout, _) = run_command(&search);
        let json: Value = serde_json::from_str(&stdout).expect("one object");
        let bugs = json["bugs"].as_array().expect("a list");
        assert_eq!((code, bugs.len()), (0, 1), "{stdout}");
        let bug = &bugs[0];
        assert_eq!((&bug["name"], &bug["oracle"]), (&"ack-before-sync".into(), &"durable-early".into()));
        assert_eq!((bug["seed"].as_u64(), bug["after"].as_u64(), bug["median"].as_u64()), (Some(1), Some(1), Some(1)));
        assert_eq!(bug["committed_seed"].as_u64(), Some(0x99));
        let starts: Vec<u64> =
            bug["starts"].as_array().into_iter().flatten().filter_map(|it| it["seed"].as_u64()).collect();
        assert_eq!(starts, [1, 1_001, 2_001]);
        let written = std::fs::read_to_string(&table).expect("it was written");
        assert_eq!(written, "ack-before-sync\t0x1\tdurable-early\nvote-before-sync\t0x7\tvote-twice\n");

        let (code, stdout, _) = run_command(&["mutants", "--committed", "ack-before-sync", "--json"]);
        let json: Value = serde_json::from_str(&stdout).expect("one object");
        assert_eq!((code, &json["bugs"][0]["caught"], &json["missed"]), (0, &true.into(), &Value::Array(Vec::new())));
        let (_, stdout, _) = run_command(&["mutants", "--list", "--json"]);
        let json: Value = serde_json::from_str(&stdout).expect("one object");
        assert!(
            json["bugs"]
                .as_array()
                .is_some_and(|bugs| bugs.len() > 40 && bugs.iter().all(|bug| bug["sentence"].is_string()))
        );
    }

    #[test]
    fn refresh_keeps_a_seed_that_still_works_and_searches_for_the_others() {
        let table = file("refreshed.tsv");
        let path = table.to_str().expect("text");
        let refresh = |bug: &str, rows: &str| {
            std::fs::write(&table, rows).expect("the file is writable");
            let (code, stdout, _) = run_command(&["mutants", bug, "--refresh", "--budget", "1", "--write", path]);
            (code, stdout, std::fs::read_to_string(&table).expect("it was written"))
        };
        let (code, _, rows) = refresh("ack-before-sync", "ack-before-sync\t0x99\tstuck\n");
        assert_eq!((code, rows.as_str()), (0, "ack-before-sync\t0x99\tdurable-early\n"));

        let (code, stdout, rows) = refresh("ack-before-sync", "");
        let focused = (1..).find(|seed| Scenario::draw(*seed).focus().contains(&Feature::Basic)).expect("a seed");
        assert_eq!((code, rows), (0, format!("ack-before-sync\t{focused:#x}\tdurable-early\n")));
        assert!(stdout.contains(&format!("ack-before-sync: now caught at seed {focused:#x}")), "{stdout}");

        // No simulated source task sends the 16 MiB that this rare bug needs.
        let (code, stdout, rows) = refresh("credit-ignored", "credit-ignored\t0x1\tstuck\n");
        assert_eq!((code, rows.as_str()), (0, ""), "{stdout}");
    }

    #[test]
    fn panic_report_names_the_broker_and_its_input() {
        let (code, stdout, _) =
            run_command(&["run", "--focus=basic", "--seed=1", "--seeds=40", "--mutant=recycle-early", "--json"]);
        let json: Value = serde_json::from_str(&stdout).expect("one object");
        let sentence = json["violations"][0]["sentence"].as_str().expect("a sentence");
        assert_eq!(code, 5, "{sentence}");
        let (subject, rest) = sentence.split_once(" panicked while handling ").expect("a subject and a cause");
        assert!(subject.starts_with("broker ") && rest.contains(": "), "{sentence}");
        let chain: Vec<&str> = json["chain"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
        assert!(chain.iter().any(|moment| moment.contains(subject)), "{chain:?}");
    }
}

/// Checks `--expect` against `report`, which covers seed 3. Taking an existing report saves running another seed.
fn assert_expectations_are_checked(report: &str) {
    let (list, merged) = (file("expected.txt"), file("expected-merged.json"));
    let (list, merged) = (list.to_str().expect("text"), merged.to_str().expect("text"));
    let merge = ["merge", report, "--output", merged, "--expect", list];
    let fuzz = ["fuzz", "--report", report, "--seed", "3", "--seeds", "1", "--expect", list];
    for command in [&merge[..], &fuzz] {
        // The first situation occurs in every seed, and the second in one of 20,000.
        std::fs::write(list, "record_acknowledged\n").expect("the file is writable");
        assert_eq!(run_command(command).0, 0);
        std::fs::write(list, "record_acknowledged\ncommand_of_former_disk\n").expect("the file is writable");
        let (code, stdout, _) = run_command(command);
        assert!(code == 7 && stdout.ends_with("expected, but never occurred: command_of_former_disk\n"), "{stdout}");
        std::fs::write(list, "reaplied\n").expect("the file is writable");
        assert!(usage_error(command).contains("line 1: unknown situation or fault `reaplied`"));
    }
    assert_eq!(run_command(&["merge", report, "--output", merged, "--expect", report]).0, 0);
}

#[test]
fn campaign_resumes_from_its_report() {
    let report = file("campaign.json");
    let _ = std::fs::remove_file(&report);
    let report = report.to_str().expect("text");
    let fuzz = |seeds: &str| run_command(&["fuzz", "--report", report, "--seed", "3", "--seeds", seeds, "--jobs", "1"]);
    let counted = || {
        let text = std::fs::read_to_string(report).expect("it was written");
        let report: Value = serde_json::from_str(&text).expect("JSON");
        (report["seeds"].as_u64(), report["timings"]["job_millis"].as_u64())
    };
    assert_eq!(fuzz("1").0, 0);
    let (seeds, time) = counted();
    assert_eq!(seeds, Some(1));
    assert_eq!(fuzz("1").0, 0);
    assert_eq!(counted(), (Some(1), time), "nothing was left to run");
    assert_eq!(run_command(&["merge", report, "--seeds", "1"]).0, 0);
    assert_expectations_are_checked(report);
    assert!(usage_error(&["merge", report, "--seeds", "2"]).contains("not 2: a shard may be missing"));
    let text = std::fs::read_to_string(report).expect("it was written");
    std::fs::write(report, &text[..text.len() / 2]).expect("the file is writable");
    let (code, _, why) = fuzz("2");
    assert!(code == 1 && why.contains("not a complete campaign report"), "{why}");
    let unwritable = file("no-such-directory").join("campaign.json");
    assert!(
        usage_error(&["fuzz", "--seeds", "9", "--report", unwritable.to_str().expect("text")]).contains("No such file")
    );
    assert!(usage_error(&["fuzz", "--seed", "1", "--shard", "4/4"]).contains("invalid shard"));
}

#[test]
fn search_resumes_from_the_corpus_that_it_left() {
    let (report, corpus) = (path("search.json"), path("search.corpus.txt"));
    let _ = std::fs::remove_file(&report);
    let (first, second) = (saved_run("retention-halved"), saved_run("empty-value-deletes"));
    let fuzz = |more: &[&str]| run_command(&[&["fuzz", "--report", &report, "--runs", "1"], more].concat());
    let runs = || std::fs::read_to_string(&corpus).expect("it was written").matches("\nend\n").count();
    assert_eq!(fuzz(&["--corpus", &first, "--corpus", &second]).0, 0);
    assert!((1..=2).contains(&runs()), "the run that was not tried is kept");
    let left = runs();
    let (_, output, _) = fuzz(&["--corpus", &first]);
    assert!(output.contains(&format!("runs in the corpus: {}\n", left + 1)) && runs() >= left, "{output}");
    std::fs::write(&corpus, "tidelog-sim 2\n").expect("the file is writable");
    let (code, _, why) = fuzz(&[]);
    assert!(code == 1 && why.contains("search.corpus.txt: the file is truncated"), "{why}");
}

#[test]
fn json_output_counts_passed_and_failed_seeds() {
    let (code, stdout, _) = run_command(&["run", "--seed", "3", "--seeds", "1", "--json"]);
    let json: Value = serde_json::from_str(&stdout).expect("one object");
    assert_eq!((code, json["passed"].as_u64(), json["failed"].as_u64()), (0, Some(1), Some(0)));
    assert_eq!((json["failures"].as_array().map(Vec::len), &json["passed_before"]), (Some(0), &Value::Null));
    for key in ["verdict", "acked", "vacuous", "trace_hash", "violations", "chain", "marks", "faults"] {
        assert!(json.get(key).is_some(), "{key} is missing");
    }
}
