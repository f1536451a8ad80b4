//! Tests `tidelog-mutate score`.

use std::fs;
use std::path::Path;

use tidelog_testkit::Command;

/// Returns stdout and stderr of a successful `score`.
fn score(table: &Path, workspace: &Path) -> (String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tidelog-mutate"));
    let output = command.arg("score").arg(table).arg("--from").arg(workspace).output();
    let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    assert!(output.status.success(), "{stderr}");
    (stdout, stderr)
}

fn totals(stdout: &str) -> Vec<&str> {
    stdout.lines().find(|line| line.starts_with("all ")).unwrap().split_whitespace().collect()
}

#[test]
fn the_published_score_does_not_depend_on_the_sources() {
    let table = Path::new(env!("CARGO_MANIFEST_DIR")).join("second.tsv");
    let (stdout, stderr) = score(&table, Path::new("/nonexistent"));
    assert_eq!(totals(&stdout)[6..], ["95", "%", "71", "%"], "{stdout}");
    assert_eq!(stderr, "");
}

#[test]
fn stale_entries_are_reported_and_not_counted() {
    let workspace = Path::new(env!("CARGO_TARGET_TMPDIR")).join("stale-entries");
    let write = |file: &str, text: &str| {
        let path = workspace.join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    };
    let row = |nth| format!("raft/a.rs\tgo();: left out\t{nth}\t- same\t- same\t1\tgo();\n");
    write("table.tsv", &(1..=10).map(row).collect::<String>());
    write("sim/mutate/equivalent.tsv", "raft/a.rs\tgo();: left out\t2\t2\tidempotent\tgo();\n");
    write("core/broker/src/lib.rs", "");
    let table = workspace.join("table.tsv");

    write("core/broker/src/raft/a.rs", "fn f() {\ngo();\ngo();\n}\n");
    let (stdout, stderr) = score(&table, &workspace);
    assert_eq!((totals(&stdout)[5], stderr.as_str()), ("1", ""));

    let assert_stale = |problem: &str| {
        let (stdout, stderr) = score(&table, &workspace);
        assert_eq!(totals(&stdout)[5], "0");
        assert!(stdout.contains("1 of 1 entries"), "{stdout}");
        assert!(stderr.contains("raft/a.rs") && stderr.contains(problem), "{stderr}");
    };
    write("core/broker/src/raft/a.rs", "fn f() {\nstay();\ngo();\n}\n");
    assert_stale("found 1 copies");
    write("core/broker/src/raft/a.rs", "fn check() {\ngo();\ngo();\n}\n");
    assert_stale("no such mutation");
    fs::remove_file(workspace.join("core/broker/src/raft/a.rs")).unwrap();
    assert_stale("does not exist");
}
