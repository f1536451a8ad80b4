//! `kafka-broker-api-versions.sh`, which compose files use as a health check.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use tidelog_client::call;
use tidelog_protocol::kafka::{ApiKey, SUPPORTED};

use super::connection::ConnectionFlags;
use super::print;
use super::script::Script;
use crate::client::lookup::UNREACHABLE_MAX;
use crate::client::request;
use crate::error::CommandError;
use tidelog_service::client::Driver;

/// Show the versions of each API that the brokers support
#[derive(Args)]
struct Flags {
    #[command(flatten)]
    connection: ConnectionFlags,
}

pub(super) fn run(script: &Script<'_>) -> Result<(), CommandError> {
    let flags: Flags = script.parse("cluster status", &[])?;
    show(&flags.connection)
}

pub(super) fn show(flags: &ConnectionFlags) -> Result<(), CommandError> {
    let mut connection = flags.admin()?;
    // Kafka's tool does not wait for a broker to start either.
    connection.start_timeout = Duration::ZERO;
    connection.run(async |mut driver| list(&mut driver).await)
}

async fn list(driver: &mut Driver) -> Result<(), CommandError> {
    let brokers = request(driver, "list the brokers", call::describe(Some(Vec::new()))).await?.brokers;
    // Only the racks come from this request, so it may fail.
    let described = driver.request_all([call::describe_nodes()], UNREACHABLE_MAX).await;
    let nodes: Vec<_> = described.into_iter().flatten().flatten().flat_map(|it| it.nodes).collect();
    let calls = brokers.iter().map(|broker| call::describe_api_versions(broker.id));
    let results = driver.request_all(calls, UNREACHABLE_MAX).await;
    for (broker, result) in brokers.iter().zip(results) {
        let rack = nodes.iter().find(|node| node.id == broker.id).and_then(|node| node.rack.as_deref());
        let rack = rack.unwrap_or("null");
        let node = format!("{}:{} (id: {} rack: {rack} isFenced: false)", broker.host, broker.port, broker.id);
        // As in Kafka, an unreachable advertised address does not fail the script. It is common inside a container.
        match result {
            Some(Ok(versions)) => print_versions(&node, &versions)?,
            Some(Err(failure)) => print::line(&format!("{node} -> ERROR: {failure}"))?,
            None => print::line(&format!("{node} -> ERROR: the broker did not respond at this address"))?,
        }
    }
    Ok(())
}

fn print_versions(node: &str, versions: &[(i16, i16, i16)]) -> Result<(), CommandError> {
    let unsupported = |(api, ..): &(ApiKey, i16, i16)| (api.code(), format!("{api:?}({}): UNSUPPORTED", api.code()));
    let mut lines: BTreeMap<i16, String> = SUPPORTED.iter().map(unsupported).collect();
    lines.extend(versions.iter().map(|&(key, min, max)| (key, version_line(key, min, max))));
    print::line(&format!("{node} -> ("))?;
    for (index, line) in lines.values().enumerate() {
        print::line(&format!("\t{line}{}", if index + 1 < lines.len() { "," } else { "" }))?;
    }
    print::line(")")
}

fn version_line(key: i16, min: i16, max: i16) -> String {
    let range = if min == max { min.to_string() } else { format!("{min} to {max}") };
    let Some(api) = ApiKey::from_code(key) else { return format!("UNKNOWN({key}): {range}") };
    let usable = match api.served().into_inner() {
        (_, newest) if newest < min => "unusable: node too new".to_owned(),
        (oldest, _) if max < oldest => "unusable: node too old".to_owned(),
        (_, newest) => format!("usable: {}", newest.min(max)),
    };
    format!("{api:?}({key}): {range} [{usable}]")
}
