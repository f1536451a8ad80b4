//! Compares a binary with the snapshots of its released interface. The tests of `tidelog-sim` and `tidelog-jepsen`
//! include this file too.
//!
//! A snapshot is a lower bound: the binary may have more flags and keys than it lists.
#![allow(dead_code, reason = "each package uses a part")]

use std::collections::BTreeSet;

use serde_json::Value;
use tidelog_testkit::Command;

pub(crate) fn content_lines(snapshot: &str) -> impl Iterator<Item = &str> {
    snapshot.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// Asserts that the binary accepts every command and flag in a `flags.txt`. No command is executed.
pub(crate) fn assert_flags(binary: &str, snapshot: &str) {
    let accepts = |command: &[&str], flag: &str| {
        // A flag that takes a value may consume the first `--help`.
        let args = [flag.trim_end_matches('='), "--help", "--help"];
        let output = Command::new(binary).args(command).args(args).output();
        match flag.ends_with('=') {
            true => String::from_utf8_lossy(&output.stderr).contains("a value is required"),
            false => output.status.success(),
        }
    };
    assert!(!accepts(&[], "--no-such-flag") && !accepts(&[], "--no-such-flag="));
    assert!(!accepts(&["no-such-command"], "--help"));
    let (mut common_flags, mut missing) = ("", Vec::new());
    for line in content_lines(snapshot) {
        let (command, flags) = line.split_once(':').expect("COMMAND: FLAGS");
        if command == "*" {
            common_flags = flags;
            continue;
        }
        let subcommand: Vec<&str> = command.split(' ').skip(1).collect();
        // Only the flags that the help does not show need a process of their own.
        let help = Command::new(binary).args(&subcommand).arg("--help").output();
        let shown: BTreeSet<String> = String::from_utf8_lossy(&help.stdout).lines().flat_map(shown_flags).collect();
        let flags = common_flags.split_whitespace().chain(flags.split_whitespace());
        let flags = flags.filter(|flag| !shown.contains(*flag));
        missing.extend(flags.filter(|flag| !accepts(&subcommand, flag)).map(|flag| format!("{command} {flag}")));
    }
    assert!(missing.is_empty(), "released flags are no longer accepted: {missing:#?}");
}

/// Returns `-b=` and `--brokers=` for the line `  -b, --brokers <HOST>  Connect to ...` of a help text.
fn shown_flags(line: &str) -> Vec<String> {
    // Descriptions are indented further.
    if !line.starts_with("  -") && !line.starts_with("      --") {
        return Vec::new();
    }
    let entry = line.trim_start().split("  ").next().unwrap_or_default();
    let suffix = if entry.contains(" <") { "=" } else { "" };
    let names = entry.split(", ").filter_map(|part| part.split(' ').next()).filter(|name| name.starts_with('-'));
    names.map(|name| format!("{name}{suffix}")).collect()
}

/// Asserts that `--version` prints the name, the package version and the commit.
pub(crate) fn assert_version(binary: &str, name: &str) {
    let output = Command::new(binary).arg("--version").output();
    let text = String::from_utf8_lossy(&output.stdout);
    let prefix = format!("{name} {} (", env!("CARGO_PKG_VERSION"));
    let commit = text.strip_prefix(&prefix).and_then(|rest| rest.strip_suffix(")\n"));
    let is_valid = |commit: &str| commit == "unknown commit" || commit.len() == 7;
    assert!(commit.is_some_and(is_valid), "{text}");
}

/// Parses an `outputs.txt` into its steps, each with the keys that are listed in the indented lines below it.
pub(crate) fn steps(snapshot: &str) -> Vec<(&str, Vec<&str>)> {
    let mut steps: Vec<(&str, Vec<&str>)> = Vec::new();
    for line in content_lines(snapshot) {
        match steps.last_mut() {
            Some((_, keys)) if line.starts_with(' ') => keys.extend(line.split_whitespace()),
            _ => steps.push((line, Vec::new())),
        }
    }
    steps
}

/// Checks that the output has all these keys, written as paths like `partitions[].leader`. The output is a sequence of
/// JSON values, Prometheus text with metric names for keys, or CSV with column names for keys.
pub(crate) fn check_keys(output: &str, keys: &[&str]) -> Result<(), String> {
    let mut found: BTreeSet<String> = output.lines().flat_map(metric_keys).collect();
    found.extend(output.lines().take(1).flat_map(|header| header.split(',')).map(str::to_owned));
    for value in serde_json::Deserializer::from_str(output).into_iter().map_while(Result::ok) {
        collect_keys(&value, "", &mut found);
    }
    let missing: Vec<_> = keys.iter().filter(|key| !found.contains(**key)).collect();
    if missing.is_empty() { Ok(()) } else { Err(format!("released keys {missing:?} are missing from {output}")) }
}

/// Returns `NAME` and `NAME:TYPE` for the declaration of a metric, and `NAME{LABEL}` for each label of a series.
fn metric_keys(line: &str) -> Vec<String> {
    if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' ')) {
        return vec![name.to_owned(), format!("{name}:{kind}")];
    }
    let Some((name, labels)) = line.split_once('{') else { return Vec::new() };
    labels.split(',').filter_map(|pair| pair.split_once('=')).map(|(label, _)| format!("{name}{{{label}}}")).collect()
}

fn collect_keys(value: &Value, path: &str, found: &mut BTreeSet<String>) {
    match value {
        Value::Array(items) => items.iter().for_each(|item| collect_keys(item, &format!("{path}[]"), found)),
        Value::Object(fields) => {
            for (key, field) in fields {
                let path = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
                collect_keys(field, &path, found);
                found.insert(path);
            }
        }
        _ => {}
    }
}
