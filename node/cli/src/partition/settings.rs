//! `tidelog partition throttle` and `tidelog partition balancer`, which change dynamic configs of all brokers.

use std::collections::BTreeMap;
use std::io::Write;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use serde_json::{Value, json};
use tidelog_client::{Moves, Operation, PartitionOperation, call};

use crate::client::{ClientArgs, print_json, print_result, request};
use crate::error::CommandError;
use crate::{output, values};
use tidelog_service::client::Driver;

const SEND_RATE: &str = "leader.replication.throttled.rate";
const RECEIVE_RATE: &str = "follower.replication.throttled.rate";
const BALANCER_PREFIX: &str = "tidelog.balancer.";

#[derive(Clone, Debug, Args)]
pub(super) struct ThrottleArgs {
    /// The bytes per second that each broker may send for moves, and receive for them
    #[arg(value_name = "BYTES_PER_SECOND", value_parser = values::size::<i64>(1..=i64::MAX.unsigned_abs()))]
    rate: Option<i64>,
    /// Remove the cluster's limit
    #[arg(long, conflicts_with = "rate")]
    off: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Clone, Debug, Args)]
pub(super) struct BalancerArgs {
    /// Turn the balancer on or off. While it is off, it still empties brokers that are being decommissioned
    #[arg(value_name = "STATE", value_parser = on_or_off())]
    enable: Option<bool>,
    /// Wait this long after a broker has joined
    #[arg(long, value_name = "SECONDS", value_parser = values::seconds(0..=u32::MAX))]
    delay: Option<u32>,
    /// Let each broker copy this many bytes per second for the balancer's moves
    #[arg(long, value_name = "BYTES_PER_SECOND", value_parser = values::size::<i64>(1..=i64::MAX.unsigned_abs()))]
    rate: Option<i64>,
    /// Move at most this many large partitions to one broker at a time
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(1..=1_000))]
    moves_per_broker: Option<i64>,
    /// Start no move that would fill a disk beyond this percentage
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(i64).range(1..=100))]
    disk_max_percent: Option<i64>,
    /// Turn on or off the rebuilding of a lost broker's replicas, and the moves off a disk that is past that percentage
    #[arg(long, value_name = "STATE", value_parser = on_or_off())]
    heal: Option<bool>,
    /// Rebuild a broker's replicas elsewhere once it has been fenced for this long
    #[arg(long, value_name = "SECONDS", value_parser = values::seconds(0..=u32::MAX))]
    heal_delay: Option<u32>,
    #[command(flatten)]
    client: ClientArgs,
}

fn on_or_off() -> impl TypedValueParser<Value = bool> {
    PossibleValuesParser::new(["on", "off"]).map(|state| state == "on")
}

/// Makes the changes, if there are any, and returns the resulting configs.
async fn update(
    driver: &mut Driver,
    action: &str,
    changes: Vec<(String, Option<String>)>,
) -> Result<BTreeMap<String, String>, CommandError> {
    if !changes.is_empty() {
        let operation = Operation::Partitions(Box::new(PartitionOperation::AlterClusterConfigs(changes)));
        request(driver, action, operation.into()).await?;
    }
    request(driver, "read the configs of the cluster", call::describe_cluster_configs()).await
}

pub(super) fn throttle(args: &ThrottleArgs) -> Result<(), CommandError> {
    let names = if args.off || args.rate.is_some() { &[SEND_RATE, RECEIVE_RATE][..] } else { &[] };
    let changes = names.iter().map(|name| ((*name).to_owned(), args.rate.map(|rate| rate.to_string()))).collect();
    args.client.run(args.client.config(), async |mut driver| {
        let configs = update(&mut driver, "change the throttle", changes).await?;
        let moves = request(&mut driver, "list the other limits", call::list_moves()).await;
        if let Err(CommandError::Failed(message)) = &moves {
            tidelog_service::warn!("{message}");
        }
        let (value, lines) = describe_limits(&configs, &moves.unwrap_or_default());
        let shown = if args.client.json { &lines[..1] } else { &lines };
        shown.iter().try_for_each(|line| print_result(args.client.json, &value, line))
    })
}

/// Describes every limit on the rate of moves, as JSON and as lines of text.
fn describe_limits(configs: &BTreeMap<String, String>, moves: &Moves) -> (Value, Vec<String>) {
    let [send, receive] = [SEND_RATE, RECEIVE_RATE].map(|name| configs.get(name)?.parse::<u64>().ok());
    let describe = |rate: Option<u64>| rate.map_or("no limit".to_owned(), |rate| format!("{rate} bytes per second"));
    let mut lines = vec![format!("sending: {}; receiving: {}", describe(send), describe(receive))];
    let mut brokers = Vec::new();
    for (broker, name, rate) in &moves.broker_rates {
        let direction = if name == SEND_RATE { "sending" } else { "receiving" };
        lines.push(format!(
            "except {direction} on broker {broker}: {rate} bytes per second; to remove that limit, run `tidelog cluster \
             config unset {} --broker {broker}`",
            tidelog_text::escape(name)
        ));
        brokers.push(json!({"broker": broker, "name": name, "rate": rate}));
    }
    lines.extend(moves.balancer_rate.map(|rate| format!("automatic moves: at most {rate} bytes per second")));
    let value = json!({"send_rate": send, "receive_rate": receive, "broker_rates": brokers, "balancer_rate": moves.balancer_rate});
    (value, lines)
}

pub(super) fn balancer(args: &BalancerArgs) -> Result<(), CommandError> {
    let numbers = [
        ("delay.ms", args.delay.map(|seconds| i64::from(seconds) * 1_000)),
        ("heal.delay.ms", args.heal_delay.map(|seconds| i64::from(seconds) * 1_000)),
        ("rate", args.rate),
        ("moves.per.broker", args.moves_per_broker),
        ("disk.max.percent", args.disk_max_percent),
    ];
    let values = numbers.map(|(name, number)| (name, number.map(|number| number.to_string())));
    let flags = [("enable", args.enable), ("heal.enable", args.heal)];
    let values = values.into_iter().chain(flags.map(|(name, flag)| (name, flag.map(|flag| flag.to_string()))));
    let changes =
        values.filter(|(_, value)| value.is_some()).map(|(name, value)| (format!("{BALANCER_PREFIX}{name}"), value));
    let changes: Vec<_> = changes.collect();
    // The balancer reports its state a moment after a change.
    let shows_state = changes.is_empty();
    args.client.run(args.client.config(), async |mut driver| {
        let mut configs = update(&mut driver, "change the balancer's settings", changes).await?;
        let moves = request(&mut driver, "describe the balancer", call::list_moves()).await?;
        let (limits, limit_lines) = describe_limits(&configs, &moves);
        configs.retain(|name, _| name.starts_with(BALANCER_PREFIX));
        let state = if shows_state { moves.balancer.as_deref() } else { None };
        let mut out = output::stdout();
        if args.client.json {
            print_json(
                &mut out,
                &json!({
                    "state": state,
                    "pinned_partitions": moves.pinned_partitions,
                    "configs": configs,
                    "limits": limits,
                    "heal_delay_ms": moves.heal_delay_ms,
                    "past_disk_limit": moves.past_disk_limit,
                }),
            )?;
            return Ok(out.flush()?);
        }
        if shows_state {
            writeln!(out, "balancer: {}", state.unwrap_or("this cluster has none"))?;
            writeln!(out, "pinned partitions: {}", moves.pinned_partitions)?;
            match moves.heal_delay_ms {
                Some(delay) => writeln!(out, "healing: once a broker has been fenced for {} s", delay / 1_000)?,
                None => writeln!(out, "healing: off")?,
            }
            for broker in &moves.past_disk_limit {
                writeln!(out, "the disk of broker {broker} is past the limit; replicas move if another has space")?;
            }
            limit_lines.iter().try_for_each(|line| writeln!(out, "{line}"))?;
        }
        for (name, value) in &configs {
            writeln!(out, "{name}={value}")?;
        }
        Ok(out.flush()?)
    })
}
