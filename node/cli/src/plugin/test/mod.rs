//! `tidelog plugin test`: the conformance suite. It takes the place of a worker and its brokers, and runs each test
//! case of the manifest through the same code as a worker.

mod common;
mod harness;
mod sink;
mod source;

use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use tidelog_connect::{Settings, WorkerConfig};
use tidelog_sdk::protocol::{Capability, ConnectorType, MANIFEST_FILE, Manifest};

use crate::error::CommandError;
use crate::output;
use harness::{Case, CheckResult};
use tidelog_worker::connect::plugin::{self, Program};
use tidelog_worker::plugins::pack::Package;
use tidelog_worker::plugins::project;

/// Arguments of `tidelog plugin test`.
#[derive(Clone, Debug, Args)]
pub(crate) struct TestArgs {
    /// The plugin's directory, which contains plugin.json
    #[arg(value_name = "DIR", default_value = ".")]
    pub(crate) dir: PathBuf,
    /// Wait this long for each record or reply that the plugin owes
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) timeout: u32,
    /// Run only these checks, separated by commas
    #[arg(long, value_name = "CHECKS", value_delimiter = ',')]
    only: Vec<Check>,
}

/// The checks, in the order in which they run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum Check {
    Handshake,
    Validation,
    Credit,
    Records,
    Offsets,
    Put,
    Flush,
    Revoke,
    Restart,
    Close,
    EndOfInput,
}

impl Check {
    /// Runs the check. Returns `None` if it does not apply to the connector.
    async fn run(self, case: &Case<'_>) -> Option<CheckResult<String>> {
        let declared = case.connector.declared();
        Some(match (self, declared.kind) {
            (Self::Handshake, _) => common::handshake(case).await,
            (Self::Validation, _) => common::validation(case).await,
            (Self::EndOfInput, _) => common::end_of_input(case).await,
            (Self::Credit, ConnectorType::Source) => source::credit(case).await,
            (Self::Records, ConnectorType::Source) => source::records(case).await,
            (Self::Offsets, ConnectorType::Source) => source::offsets(case).await,
            (Self::Restart, ConnectorType::Source) => source::restart(case).await,
            (Self::Close, ConnectorType::Source) => source::close(case).await,
            (Self::Put, ConnectorType::Sink) => sink::put(case).await,
            (Self::Flush, ConnectorType::Sink) => sink::flush(case).await,
            (Self::Revoke, _) if declared.has(&Capability::OwnFlush) => sink::revoke(case).await,
            (Self::Restart, ConnectorType::Sink) => sink::restart(case).await,
            (Self::Close, ConnectorType::Sink) => sink::close(case).await,
            _ => return None,
        })
    }
}

pub(super) fn run(args: &TestArgs) -> Result<(), CommandError> {
    let manifest = project::prepare(&args.dir).map_err(|error| error.to_string())?;
    let in_manifest = |why: String| format!("{}: {why}", args.dir.join(MANIFEST_FILE).display());
    let classes = tested_classes(&manifest).map_err(in_manifest)?;
    // A project that only ever runs from its directory need not be fit for an archive.
    if let Ok(package) = Package::new(&args.dir, manifest.clone()) {
        package.warn_of_omissions();
    }
    let (mut worker, _) = WorkerConfig::read(&Settings::default())?;
    let program = Program { dir: args.dir.clone(), manifest: manifest.clone(), timeout: plugin::TIMEOUT };
    for (class, result) in plugin::register(program, worker.registry_mut()) {
        result.map_err(|error| in_manifest(format!("no worker can load {class}, because {error}: rename it")))?;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("could not start the tests ({error}): check the limit on files"))?;
    let mut report = Report { out: output::stdout(), passed: 0, failed: 0 };
    for (index, (test, class)) in manifest.tests.iter().zip(classes).enumerate() {
        let case = Case::new(&worker, class, test, Duration::from_secs(args.timeout.into()))
            .map_err(|error| in_manifest(format!("test {}: {error}", index + 1)))?;
        writeln!(report.out, "{class} (test {} of {})", index + 1, manifest.tests.len())?;
        runtime.block_on(run_case(&case, &args.only, &mut report))?;
        case.take_warnings().iter().try_for_each(|text| writeln!(report.out, "  warning {text}"))?;
    }
    writeln!(report.out, "{} passed, {} failed", report.passed, report.failed)?;
    report.out.flush()?;
    if report.passed + report.failed == 0 {
        return Err("none of the checks in --only applies to this plugin: choose others".to_owned().into());
    }
    if report.failed == 0 { Ok(()) } else { Err(CommandError::Reported) }
}

/// Returns the class of each test case. Fails if a class has no case.
fn tested_classes(manifest: &Manifest) -> Result<Vec<&str>, String> {
    let classes = manifest.tests.iter().map(|test| manifest.tested_by(test).map(|tested| tested.class.as_str()));
    let classes: Vec<&str> = classes.collect::<Result<_, _>>().map_err(|error| error.to_string())?;
    match manifest.connectors.iter().find(|connector| !classes.contains(&connector.class.as_str())) {
        Some(untested) => Err(format!(
            "{0} has no test: add {{\"class\": \"{0}\", \"config\": {{...}}}} to \"tests\"",
            untested.class
        )),
        None => Ok(classes),
    }
}

async fn run_case(case: &Case<'_>, only: &[Check], report: &mut Report<impl Write>) -> Result<(), CommandError> {
    for check in Check::value_variants().iter().filter(|check| only.is_empty() || only.contains(check)) {
        let (Some(result), Some(value)) = (check.run(case).await, check.to_possible_value()) else { continue };
        // The other checks would only repeat a failure of these two.
        if !report.add(case, value.get_name(), result)? && matches!(check, Check::Handshake | Check::Validation) {
            break;
        }
    }
    Ok(())
}

struct Report<W> {
    out: W,
    passed: u32,
    failed: u32,
}

/// Marks the summary of a check that passed, but could not verify everything.
const NOT_CHECKED: &str = "not checked";

impl<W: Write> Report<W> {
    /// Prints the result of a check, and returns whether it passed. A failure is followed by the plugin's last lines.
    fn add(&mut self, case: &Case<'_>, check: &str, result: CheckResult<String>) -> Result<bool, CommandError> {
        let lines = case.take_lines();
        match &result {
            Ok(summary) if summary.contains(NOT_CHECKED) => writeln!(self.out, "  partly  {check}: {summary}")?,
            Ok(summary) => writeln!(self.out, "  ok      {check}: {summary}")?,
            Err(error) => {
                writeln!(self.out, "  FAILED  {check}: {error}")?;
                lines.iter().try_for_each(|line| writeln!(self.out, "          | {line}"))?;
            }
        }
        self.out.flush()?;
        *(if result.is_ok() { &mut self.passed } else { &mut self.failed }) += 1;
        Ok(result.is_ok())
    }
}
