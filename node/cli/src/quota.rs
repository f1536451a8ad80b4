//! `tidelog quota`: manages the byte-rate quotas of users and client ids.

use std::io::Write as _;

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args, Subcommand};
use serde_json::{Value, json};
use tidelog_client::{QuotaEntity, SecurityOperation, call};

use super::client::{ClientArgs, print_json, print_result, request, run_security};
use super::error::CommandError;
use super::output::{self, Rows, or_dash};
use super::user::user_name;
use super::values;
use tidelog_service::client::Driver;
use tidelog_service::warn;

const NAMES: [&str; 2] = ["producer_byte_rate", "consumer_byte_rate"];
/// The protocol carries a rate as a double, which holds integers exactly up to here.
const RATE_MAX: u64 = 1 << 53;

/// Arguments of `tidelog quota`.
#[derive(Clone, Debug, Args)]
pub(crate) struct QuotaArgs {
    #[command(subcommand)]
    command: QuotaCommand,
}

#[derive(Clone, Debug, Subcommand)]
enum QuotaCommand {
    /// Limit the bytes per second that a user or client id can produce or consume on each broker
    #[command(group(ArgGroup::new("rates").required(true).multiple(true)))]
    Set {
        #[command(flatten)]
        entity: EntityArgs,
        /// Allow producing this many bytes per second
        #[arg(long, value_name = "N", group = "rates", value_parser = values::size::<u64>(1..=RATE_MAX))]
        producer_byte_rate: Option<u64>,
        /// Allow consuming this many bytes per second
        #[arg(long, value_name = "N", group = "rates", value_parser = values::size::<u64>(1..=RATE_MAX))]
        consumer_byte_rate: Option<u64>,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Remove one or both byte-rate quotas of a user or client id
    #[command(visible_alias = "rm")]
    Remove {
        #[command(flatten)]
        entity: EntityArgs,
        /// Remove only the quota for producing
        #[arg(long)]
        producer_byte_rate: bool,
        /// Remove only the quota for consuming
        #[arg(long)]
        consumer_byte_rate: bool,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// List all quotas, or those of a user or client id
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        entity: EntityArgs,
        #[command(flatten)]
        client: ClientArgs,
    },
}

#[derive(Clone, Debug, Args)]
struct EntityArgs {
    /// Select this user, without `User:`
    #[arg(long, value_name = "NAME", value_parser = user_name)]
    user: Option<String>,
    /// Select the default for users that have no quota of their own
    #[arg(long, conflicts_with = "user")]
    user_defaults: bool,
    /// Select this client id
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    client_id: Option<String>,
    /// Select the default for client ids that have no quota of their own
    #[arg(long, conflicts_with = "client_id")]
    client_defaults: bool,
}

impl EntityArgs {
    fn entity(self) -> QuotaEntity {
        let parts = [("user", self.user, self.user_defaults), ("client-id", self.client_id, self.client_defaults)];
        let selected = parts.into_iter().filter(|(_, name, is_default)| name.is_some() || *is_default);
        selected.map(|(kind, name, _)| (kind.to_owned(), name)).collect()
    }
}

pub(super) fn run(args: QuotaArgs) -> Result<(), CommandError> {
    let names = NAMES.map(str::to_owned).into_iter();
    match args.command {
        QuotaCommand::Set { entity, producer_byte_rate, consumer_byte_rate, client } => {
            let values = names.zip([producer_byte_rate, consumer_byte_rate]).filter(|(_, rate)| rate.is_some());
            alter(&client, entity.entity(), values.collect())
        }
        QuotaCommand::Remove { entity, producer_byte_rate: producer, consumer_byte_rate: consumer, client } => {
            let selected = names.zip([producer || !consumer, consumer || !producer]).filter(|it| it.1);
            alter(&client, entity.entity(), selected.map(|(name, _)| (name, None)).collect())
        }
        QuotaCommand::List { entity, client } => {
            client.run(client.config(), async |mut driver| list(&mut driver, entity.entity(), client.json).await)
        }
    }
}

fn alter(client: &ClientArgs, entity: QuotaEntity, values: Vec<(String, Option<u64>)>) -> Result<(), CommandError> {
    if entity.is_empty() {
        Err("no client is selected: pass --user, --user-defaults, --client-id or --client-defaults".to_owned())?;
    }
    let (value, text) = show(&entity, values.iter().map(|(name, rate)| (name.as_str(), json!(rate))));
    client.run(client.config(), async |mut driver| {
        let is_removal = values.iter().all(|(_, rate)| rate.is_none());
        let operation = SecurityOperation::AlterQuotas { entity: entity.clone(), values };
        run_security(&mut driver, "change the quotas", operation).await?;
        if is_removal {
            note_fallbacks(&mut driver, &entity).await;
        }
        print_result(client.json, &value, &text)
    })
}

/// Names the quotas that limit the selected clients as far as they have none of their own.
async fn note_fallbacks(driver: &mut Driver, entity: &QuotaEntity) {
    // The right to change quotas does not include the right to list them.
    let all = request(driver, "list the quotas", call::describe_quotas(QuotaEntity::new())).await.unwrap_or_default();
    for quota in all {
        let is_selected = entity.iter().all(|(kind, name)| quota.entity.get(kind) == Some(name));
        let covers = |(kind, name): (&String, &Option<String>)| {
            quota.entity.get(kind).is_none_or(|it| it.is_none() || it == name)
        };
        if !is_selected && entity.iter().all(covers) {
            let (_, text) = show(&quota.entity, quota.values().map(|(name, rate)| (name, number(rate))));
            warn!("this quota can apply too: {text}");
        }
    }
}

fn number(rate: f64) -> Value {
    if rate.fract() == 0.0 { json!(rate as i64) } else { json!(rate) }
}

async fn list(driver: &mut Driver, entity: QuotaEntity, json: bool) -> Result<(), CommandError> {
    let quotas = request(driver, "list the quotas", call::describe_quotas(entity.clone())).await?;
    if !entity.is_empty() {
        note_fallbacks(driver, &entity).await;
    }
    let mut out = output::stdout();
    let mut rows = Rows::new(["USER", "CLIENT-ID", "PRODUCER-BYTE-RATE", "CONSUMER-BYTE-RATE"]);
    for it in quotas {
        let (value, text) = show(&it.entity, it.values().map(|(name, rate)| (name, number(rate))));
        if json {
            print_json(&mut out, &value)?;
            continue;
        }
        let name = |kind: &str| or_dash(it.entity.get(kind).map(|name| name.as_deref().unwrap_or("(default)")));
        let [producer, consumer] = NAMES.map(|rate| or_dash(value.get(rate)));
        rows.push(text, [&name("user"), &name("client-id"), &producer, &consumer]);
    }
    rows.print(&mut out)?;
    Ok(out.flush()?)
}

/// Formats quotas as JSON and as text. In JSON, a default entity and a removed quota are null.
fn show<'a>(entity: &QuotaEntity, values: impl Iterator<Item = (&'a str, Value)>) -> (Value, String) {
    let part = |(kind, name): (&String, &Option<String>)| match name {
        Some(name) => format!("{kind} {name}"),
        None => format!("default {kind}"),
    };
    let (mut value, mut words) = (json!({"entity": entity}), entity.iter().rev().map(part).collect::<Vec<_>>());
    for (name, rate) in values {
        words.push(if rate.is_null() { format!("{name} removed") } else { format!("{name}={rate}") });
        value[name] = rate;
    }
    (value, words.join("  "))
}
