//! The checks for both sources and sinks.

use tidelog_connect::{Finding, SourceOffsets};
use tidelog_sdk::protocol::{FromPlugin, VERSION};

use super::harness::{Case, CheckError, CheckResult};
use tidelog_worker::connect::plugin::{self, Connection, Event};

pub(super) async fn handshake(case: &Case<'_>) -> CheckResult<String> {
    case.reset()?;
    let mut connection = Connection::start(&case.connector)?;
    loop {
        match connection.next(true).await? {
            Event::Line(line) => case.log(line),
            Event::Message(FromPlugin::Hello { .. }, _) => {}
            Event::Message(FromPlugin::Pong { .. }, _) => {
                return Ok(format!("speaks protocol {VERSION}, and answers pings"));
            }
            Event::Message(other, _) => return Err(plugin::unexpected(&other).into()),
        }
    }
}

pub(super) async fn validation(case: &Case<'_>) -> CheckResult<String> {
    case.reset()?;
    match ask(case, None).await? {
        Finding::Settings(errors) if !errors.is_empty() => {
            let errors: Vec<String> = errors.iter().map(|(key, why)| format!("{key}: {why}")).collect();
            Err(CheckError::Unmet(format!("the plugin rejects the test's config ({})", errors.join("; "))))
        }
        _ => Ok("accepts the test's config".to_owned()),
    }
}

/// Runs a check as a worker does for a REST request.
pub(super) async fn ask(case: &Case<'_>, offsets: Option<&SourceOffsets>) -> CheckResult<Finding> {
    Ok(plugin::ask(&case.connector, offsets, |line| case.log(line)).await?)
}

pub(super) async fn end_of_input(case: &Case<'_>) -> CheckResult<String> {
    let mut run = case.open_fresh().await?;
    run.attempt.connection().close_stdin();
    run.await_exit("its standard input ended").await?;
    Ok("exits when its standard input ends".to_owned())
}
