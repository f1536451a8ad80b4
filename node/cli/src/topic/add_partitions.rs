//! `tidelog topic add-partitions`: adds a number of partitions, where `topic alter` takes the new total.

use clap::Args;
use serde_json::json;
use tidelog_client::Operation;
use tidelog_service::client::Driver;
use tidelog_service::losses::TopicChange;

use crate::client::{ClientArgs, find_topic, print_result, request};
use crate::error::{CommandError, Failures};
use crate::names::MoreTopics;
use crate::risks::Consent;

/// Add partitions to topics
#[derive(Clone, Debug, Args)]
#[command(mut_arg("accept_data_loss", |arg| arg.short('f')))]
pub(crate) struct AddPartitionsArgs {
    /// Name of the topic [default: those of --topic]
    #[arg(value_name = "TOPIC", default_value = "", hide_default_value = true)]
    #[arg(required_unless_present = "topic_flags")]
    name: String,
    #[command(flatten)]
    more: MoreTopics,
    /// Add this many partitions to each topic
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    #[arg(allow_negative_numbers = true)]
    num: i32,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    client: ClientArgs,
}

pub(crate) fn add_partitions(args: &AddPartitionsArgs) -> Result<(), CommandError> {
    args.client.run(args.client.config(), async |mut driver| {
        let mut failures = Failures::default();
        for name in args.more.after(&args.name) {
            failures.report(add(&mut driver, &name, args).await)?;
        }
        failures.finish()
    })
}

async fn add(driver: &mut Driver, name: &str, args: &AddPartitionsArgs) -> Result<(), CommandError> {
    let before = find_topic(driver, name).await?.partitions.len();
    args.consent.check(driver, name, TopicChange::AddPartitions).await?;
    let partitions = i32::try_from(before).unwrap_or(i32::MAX).saturating_add(args.num);
    let operation = Operation::CreatePartitions { name: name.to_owned(), partitions };
    request(driver, &format!("add partitions to topic {name}"), operation.into()).await?;
    let text = format!("topic {name} now has {partitions} partitions");
    print_result(args.client.json, &json!({"topic": name, "partitions": partitions}), &text)
}
