//! `tidelog sql test`: runs statements on the records in files.

use std::io::{self, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use clap::Args;
use tidelog_schemas::Value;
use tidelog_sql::testing::{Options, Outcome, Report, TestCase};

use super::{file_name, read_file};
use crate::error::CommandError;
use crate::{log, output};

/// The limits of the engine bound its recursion. This leaves room for an unoptimized build.
const STACK_BYTES: usize = 32 * 1024 * 1024;

#[derive(Clone, Debug, Args)]
pub(super) struct TestArgs {
    /// File with SQL statements, or with test cases in JSON
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Read input records from this file, as one JSON object per line [default: stdin, if it is not a terminal and FILE
    /// is one script without assertions]
    #[arg(short, long, value_name = "FILE")]
    input: Option<PathBuf>,
    /// Compare the output with the records in this file, instead of printing it
    #[arg(short, long, short_alias = 'o', value_name = "FILE")]
    expected: Option<PathBuf>,
    /// Print one JSON object for each test, with its result, output and error records
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &TestArgs) -> Result<(), CommandError> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, || run_all(args));
        let thread = thread.map_err(|error| format!("could not start a thread ({error}): check the limits"))?;
        thread.join().unwrap_or(Err(CommandError::Reported))
    })
}

fn run_all(args: &TestArgs) -> Result<(), CommandError> {
    let mut cases = Vec::new();
    for file in &args.files {
        let name = file_name(file);
        let read = TestCase::read_all(&read_file(file)?).map_err(|error| format!("{name}: {error}"))?;
        cases.extend(read.into_iter().map(|case| (name.clone(), case)));
    }
    if cases.is_empty() {
        return Err("the files have no tests".to_owned().into());
    }
    let is_one_script = matches!(&cases[..], [(_, only)] if only.is_plain_script());
    let stdin = (is_one_script && !io::stdin().is_terminal()).then_some(Path::new("-"));
    add_file(&mut cases, args.input.as_deref().or(stdin), TestCase::add_input)?;
    add_file(&mut cases, args.expected.as_deref(), TestCase::expect)?;
    let mut options = Options::default();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    options.now = now.as_millis().try_into().unwrap_or(i64::MAX);
    if is_one_script && args.expected.is_none() && !args.json {
        return print_output(&cases[0].1.run(options));
    }
    let mut passed = 0;
    let mut failed = 0;
    for (file, case) in &cases {
        let outcome = case.is_enabled().then(|| case.run(options.clone()));
        passed += usize::from(result(outcome.as_ref()) == "passed");
        failed += usize::from(result(outcome.as_ref()) == "failed");
        if args.json { print_json(file, case, outcome)? } else { print_result(file, case, outcome.as_ref())? }
    }
    if !args.json {
        let mut out = output::stdout();
        writeln!(out, "{passed} passed, {failed} failed, {} skipped", cases.len() - passed - failed)?;
        out.flush()?;
    }
    if failed > 0 { Err(CommandError::Reported) } else { Ok(()) }
}

fn add_file<E: std::fmt::Display>(
    cases: &mut [(String, TestCase)],
    file: Option<&Path>,
    add: impl Fn(&mut TestCase, &str) -> Result<(), E>,
) -> Result<(), CommandError> {
    let Some(file) = file else { return Ok(()) };
    let text = read_file(file)?;
    cases
        .iter_mut()
        .try_for_each(|(_, case)| add(case, &text).map_err(|error| format!("{}: {error}", file_name(file))))?;
    Ok(())
}

fn result(outcome: Option<&Outcome>) -> &'static str {
    outcome.map_or("skipped", |outcome| if outcome.failure.is_some() { "failed" } else { "passed" })
}

fn notices(report: &Report) -> impl Iterator<Item = String> {
    let errors =
        report.errors.iter().map(|(query, error)| format!("Query {query}, {}: {error}.", error.problem.name()));
    report.warnings.iter().cloned().chain(errors)
}

fn print_output(Outcome { report, failure, .. }: &Outcome) -> Result<(), CommandError> {
    let mut out = output::stdout();
    report.output.iter().try_for_each(|line| writeln!(out, "{line}"))?;
    out.flush()?;
    notices(report).for_each(|notice| log::report_notice(&notice));
    let Some(failure) = failure else { return Ok(()) };
    let (message, pointer) = failure.split_once('\n').unwrap_or((failure, ""));
    log::report_error(message);
    if !pointer.is_empty() && !log::is_json() {
        _ = writeln!(io::stderr(), "{pointer}");
    }
    Err(CommandError::Reported)
}

fn print_result(file: &str, case: &TestCase, outcome: Option<&Outcome>) -> io::Result<()> {
    let mut out = output::stdout();
    let name = case.name().map(|name| format!(": {name}")).unwrap_or_default();
    writeln!(out, "{:7} {file}{name}", result(outcome))?;
    if let Some(Outcome { report, failure: Some(failure), .. }) = outcome {
        let mut lines = failure.lines().map(str::to_owned).chain(notices(report));
        lines.try_for_each(|line| writeln!(out, "    {line}"))?;
    }
    out.flush()
}

/// The type of the values keeps the digits of a DECIMAL.
fn print_json(file: &str, case: &TestCase, outcome: Option<Outcome>) -> io::Result<()> {
    let result = result(outcome.as_ref());
    let Outcome { report, failure, .. } = outcome.unwrap_or_default();
    let parse = |line: &String| Value::from_json(line).unwrap_or_else(|_| line.as_str().into());
    let members = [
        ("file", file.into()),
        ("test", case.name().map_or(Value::Null, Value::from)),
        ("result", result.into()),
        ("message", failure.map_or(Value::Null, Value::String)),
        ("output", Value::Array(report.output.iter().map(parse).collect())),
        ("errors", Value::Array(report.errors.iter().map(|(_, error)| parse(&error.to_json())).collect())),
        ("warnings", Value::Array(report.warnings.into_iter().map(Value::String).collect())),
    ];
    let mut out = output::stdout();
    writeln!(out, "{}", Value::Object(members.into_iter().map(|(name, value)| (name.into(), value)).collect()))?;
    out.flush()
}
