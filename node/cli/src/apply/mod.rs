//! `tidelog apply`: creates or changes topics, group configs, subjects, connectors and SQL to match configuration files.
//!
//! The command first reads every file and has the brokers, the registry and the worker validate it. It changes nothing
//! unless all files are valid. It then applies topics and subjects before connectors, because a source would create
//! them with defaults. SQL statements come last.
//! It deletes no topic or connector, and a second run with the same files makes no change.

mod config_changes;
mod declarations;
mod files;
mod group_plan;
mod repeated_keys;
mod schema_file;
mod schema_plan;
mod sql_file;
mod sql_plan;
mod test_broker;
mod topic_file;
mod topic_plan;

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use serde_json::json;
use tidelog_service::losses::Loss;
use tidelog_service::warn;

use super::change::{Change, Effect};
use super::client::{ClientArgs, NO_URL, Service, UrlSource, print_json};
use super::connector::plan::{ConnectorPlan, DeclaredConnector};
use super::connector::rest::{self, RestClient};
use super::error::CommandError;
use super::risks::Consent;
use super::schema::rest::RegistryClient;
use super::sql::connection;
use super::{log, output};
use declarations::Declarations;
use group_plan::GroupPlan;
pub(super) use test_broker::TestDeclarations;
use topic_file::DeclaredTopic;
use topic_plan::TopicPlan;

/// Arguments of `tidelog apply`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ApplyArgs {
    #[command(flatten)]
    url_source: UrlSource,
    /// Apply this file, or the .properties and .json files in this directory and below it; can be repeated
    #[arg(short, long = "file", required = true, num_args = 1.., value_name = "PATH")]
    pub(crate) files: Vec<PathBuf>,
    /// Validate the files and show the differences without changing anything
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Send connectors to the worker's REST API at this URL; for basic authentication, put USER:PASSWORD@ before the
    /// host [default: connect.url of the client properties, or http://127.0.0.1:8083]
    #[arg(
        long,
        env = "TIDELOG_CONNECT_URL",
        hide_env_values = true,
        value_name = "URL",
        default_value = rest::DEFAULT_URL,
        hide_default_value = true,
        value_parser = rest::url
    )]
    pub(crate) url: String,
    /// Register schemas with the registry at this URL [default: TIDELOG_SCHEMA_REGISTRY_URL, schema.registry.url of
    /// --command-config, or http://127.0.0.1:8081]
    #[arg(long, value_name = "URL", value_parser = rest::url)]
    pub(crate) schema_registry: Option<String>,
    /// Also apply the .sql files in directories, and send statements to the SQL server at this URL [default:
    /// TIDELOG_SQL_URL, sql.url of the client properties, or http://127.0.0.1:8088]
    #[arg(long, value_name = "URL", num_args = 0..=1, default_missing_value = NO_URL)]
    #[arg(value_parser = |text: &str| rest::url(if text == NO_URL { crate::client::SQL_URL } else { text }))]
    pub(crate) sql_url: Option<String>,
    #[command(flatten)]
    consent: Consent,
    /// Connection and output flags.
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

pub(super) fn run(args: &ApplyArgs) -> Result<(), CommandError> {
    let report = Report { json: args.client.json, dry_run: args.dry_run, is_silent: false };
    apply(args, read(&args.files, args.sql_url.is_some())?, &report)
}

fn read(paths: &[PathBuf], includes_sql: bool) -> Result<Declarations, CommandError> {
    let mut errors = Vec::new();
    let declared = Declarations::read(&files::find(paths, includes_sql)?, &mut errors);
    require_valid(&errors)?;
    Ok(declared)
}

fn apply(args: &ApplyArgs, declared: Declarations, report: &Report) -> Result<(), CommandError> {
    let timeout = Duration::from_secs(args.client.timeout.into());
    let properties = args.client.properties()?;
    let named = if declared.connectors.is_empty() { Some(args.url.as_str()) } else { args.url_source.named(&args.url) };
    let mut worker =
        RestClient::new(&Service::CONNECT.url(named, &properties)?, &properties)?.retrying_rebalances(timeout);
    let mut errors = Vec::new();
    let (topics, losses) = plan_topics(args, declared.topics, &mut errors)?;
    let mut groups = Vec::new();
    if !declared.groups.is_empty() {
        args.client.run(args.client.config(), async |mut driver| {
            groups = group_plan::plan_all(&mut driver, declared.groups, &mut errors).await?;
            Ok(())
        })?;
    }
    let mut subjects = None;
    if !declared.schemas.is_empty() {
        let mut registry = RegistryClient::new(args.schema_registry.as_deref(), &properties)?;
        subjects = Some((schema_plan::plan_all(&mut registry, declared.schemas, &mut errors)?, registry));
    }
    let connectors = plan_connectors(&mut worker, declared.connectors, &mut errors)?;
    let mut statements = None;
    if !declared.statements.is_empty() {
        let server =
            connection::connect(&Service::SQL.url(named_sql_url(args)?.as_deref(), &properties)?, &properties)?;
        statements = Some((sql_plan::plan_all(&server, declared.statements, &mut errors)?, server));
    }
    require_valid(&errors)?;
    require_consent(args, &losses)?;

    let mut effects = topics.iter().map(|topic| topic.effect).chain(groups.iter().map(GroupPlan::effect));
    if args.dry_run || effects.all(|effect| effect == Effect::Unchanged) {
        groups.iter().try_for_each(|group| report.group(group))?;
        topics.iter().try_for_each(|topic| report.topic(topic))?;
    } else {
        args.client.run(args.client.config(), async |mut driver| {
            // A share group that waits for a topic must know where to start before the topic exists.
            for group in &groups {
                group.apply(&mut driver).await.map_err(incomplete)?;
                report.group(group)?;
            }
            for topic in &topics {
                topic.apply(&mut driver).await.map_err(incomplete)?;
                report.topic(topic)?;
            }
            Ok(())
        })?;
    }
    if let Some((plans, mut registry)) = subjects {
        let mut registered = BTreeMap::new();
        for plan in &plans {
            if !args.dry_run {
                plan.apply(&mut registry, &mut registered).map_err(incomplete)?;
            }
            report.print(("subject", &plan.declared.subject), &plan.declared.file, plan.effect, &plan.changes)?;
        }
    }
    for connector in &connectors {
        if !args.dry_run {
            connector.apply(&mut worker, timeout).map_err(incomplete)?;
        }
        report.print(("connector", &connector.name), &connector.file, connector.effect, &connector.changes)?;
    }
    let Some((plans, server)) = statements else { return Ok(()) };
    for plan in &plans {
        if !args.dry_run {
            plan.apply(&server).map_err(incomplete)?;
        }
        report.print((plan.declared.kind(), plan.declared.name()), &plan.declared.file, plan.effect, &plan.changes)?;
    }
    Ok(())
}

fn named_sql_url(args: &ApplyArgs) -> Result<Option<String>, CommandError> {
    match (args.sql_url.as_deref().and_then(|url| args.url_source.named_sql(url)), std::env::var("TIDELOG_SQL_URL")) {
        (Some(url), _) => Ok(Some(url.to_owned())),
        (_, Ok(url)) if !url.is_empty() => Ok(Some(rest::url(&url).map_err(|why| format!("TIDELOG_SQL_URL: {why}"))?)),
        _ => Ok(None),
    }
}

/// Prints each error, and fails if there are any.
fn require_valid(errors: &[String]) -> Result<(), CommandError> {
    errors.iter().for_each(|error| log::report_error(error));
    match errors.len() {
        0 => Ok(()),
        1 => Err("nothing was changed: correct the error above".to_owned().into()),
        count => Err(format!("nothing was changed: correct the {count} errors above").into()),
    }
}

fn incomplete(why: String) -> String {
    format!("{why}; run the command again to make the remaining changes")
}

fn require_consent(args: &ApplyArgs, losses: &[Loss]) -> Result<(), CommandError> {
    if !args.dry_run {
        return args.consent.require("apply the files", losses);
    }
    losses.iter().for_each(|loss| warn!("this needs --accept-data-loss: {loss}"));
    Ok(())
}

/// Returns the plans, and the losses that need consent. Connects to the brokers only if there are topics.
fn plan_topics(
    ApplyArgs { client, consent, .. }: &ApplyArgs,
    topics: Vec<DeclaredTopic>,
    errors: &mut Vec<String>,
) -> Result<(Vec<TopicPlan>, Vec<Loss>), CommandError> {
    let mut plans = Vec::new();
    let mut losses = Vec::new();
    if !topics.is_empty() {
        client.run(client.config(), async |mut driver| {
            plans = topic_plan::plan_all(&mut driver, topics, errors).await?;
            if !consent.is_given() {
                for plan in &plans {
                    losses.extend(plan.losses(&mut driver).await);
                }
            }
            Ok(())
        })?;
    }
    Ok((plans, losses))
}

/// Connects to the worker only if there are connectors.
fn plan_connectors(
    worker: &mut RestClient,
    connectors: Vec<DeclaredConnector>,
    errors: &mut Vec<String>,
) -> Result<Vec<ConnectorPlan>, CommandError> {
    if !connectors.is_empty() {
        // An unreachable worker is one error, not one for each file.
        worker.call("list the connectors", "GET", "/connectors", None)?;
    }
    let mut plans = Vec::new();
    for connector in connectors {
        match connector.plan(worker) {
            Ok(plan) => {
                plan.notes.iter().for_each(|note| warn!("{}: {note}", plan.file));
                errors.extend(plan.errors.iter().map(|(key, why)| match why.contains(key) {
                    true => format!("{}: {why}", plan.file),
                    false => format!("{}: {key}: {why}", plan.file),
                }));
                plans.push(plan);
            }
            Err(why) => errors.push(why),
        }
    }
    Ok(plans)
}

/// Prints what happens to each topic, group, subject and connector.
struct Report {
    json: bool,
    dry_run: bool,
    is_silent: bool,
}

impl Report {
    fn topic(&self, topic: &TopicPlan) -> Result<(), CommandError> {
        self.print(("topic", &topic.name), &topic.file, topic.effect, &topic.changes)
    }

    fn group(&self, group: &GroupPlan) -> Result<(), CommandError> {
        self.print(("group", &group.declared.name), &group.declared.file, group.effect(), &group.changes)
    }

    fn print(
        &self,
        (kind, name): (&str, &str),
        file: &str,
        effect: Effect,
        changes: &[Change],
    ) -> Result<(), CommandError> {
        if self.is_silent {
            return Ok(());
        }
        let mut out = output::stdout();
        if self.json {
            let (result, dry_run) = (effect.name(), self.dry_run);
            print_json(
                &mut out,
                &json!({ kind: name, "file": file, "result": result, "dry_run": dry_run, "changes": changes }),
            )?;
        } else {
            writeln!(out, "{kind} {name}: {}", if self.dry_run { effect.prediction() } else { effect.name() })?;
            // The settings of a new topic or connector only repeat its file.
            if self.dry_run || effect == Effect::Changed {
                changes.iter().try_for_each(|change| writeln!(out, "  {change}"))?;
            }
        }
        Ok(out.flush()?)
    }
}
