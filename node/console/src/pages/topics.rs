//! The list of topics, and the form that creates one.

use std::collections::BTreeMap;

use maud::{Html, html};
use tidelog_client::{Operation, Topic};
use tidelog_service::state_topics::{Owner, ServiceTopics};

use crate::activity::topic_sample;
use crate::context::Cx;
use crate::history::Subject;
use crate::kafka::{ByPartition, Client, Watermarks, tier_sizes, total};
use crate::params::Params;
use crate::problem::Problem;
use crate::view::chart::{awaiting_rates, latest, sparkline};
use crate::view::form::{input, nonce, select, textarea};
use crate::view::format::{bytes, count, decimal, or_dash};
use crate::view::layout::{Reply, View};
use crate::view::listing::{Listing, filter, filter_form, is_sorted_by};
use crate::view::widgets::{health, health_rank, link, live, optional_warning};

const OFFSETS: &str = "#Offsets";
const RATE: &str = "#Messages/s";
const SIZE: &str = "#Size";
const POLICIES: [(&str, &str); 4] = [
    ("", "Broker default"),
    ("delete", "Delete old messages"),
    ("compact", "Keep the latest of each key"),
    ("compact,delete", "Compact and delete"),
];

/// The values that are not in the metadata.
#[derive(Default)]
struct Measured {
    starts: ByPartition<i64>,
    ends: ByPartition<i64>,
    sizes: ByPartition<i64>,
    remote_sizes: ByPartition<i64>,
    /// By topic name. Empty unless the list is sorted by rate.
    rates: BTreeMap<String, f64>,
}

impl Measured {
    async fn read(cx: &Cx, client: &mut Client<'_>, topics: &[Topic]) -> Self {
        let Watermarks { starts, ends } = client.watermarks(topics).await;
        let mut rates = BTreeMap::new();
        if is_sorted_by(&cx.query, &[RATE]) {
            for topic in topics {
                let rate = cx.session.list_rates.update(Subject::Topic(topic.name.clone()), topic_sample(topic, &ends));
                rates.extend(rate.map(|rate| (topic.name.clone(), rate)));
            }
        }
        let remote_sizes = tier_sizes(&client.tiers(topics).await, |it| it.remote_bytes);
        Self { starts, ends, sizes: client.sizes(topics).await, remote_sizes, rates }
    }

    fn offsets(&self, topic: &Topic) -> Option<i64> {
        Some(total(&self.ends, topic)? - total(&self.starts, topic)?)
    }
}

pub(crate) async fn list(cx: &Cx) -> Result<View, Problem> {
    let mut client = cx.client().await?;
    let mut topics = client.topics(None).await?;
    filter(&cx.query, &mut topics, |topic| &topic.name);
    let services = ServiceTopics::find(client.driver()).await;
    let mark = |name: &str| match services.owner(name) {
        _ if cx.registry_topic() == Some(name) => Some(Owner::Registry.label()),
        Some(owner) => Some(owner.label()),
        None => name.starts_with("__").then_some("internal"),
    };
    topics.sort_by_cached_key(|topic| (mark(&topic.name).is_some(), topic.name.starts_with("__")));
    client.hide_new_replicas(&mut topics).await;
    let needs_all = is_sorted_by(&cx.query, &[OFFSETS, RATE, SIZE]);
    let mut measured = if needs_all { Measured::read(cx, &mut client, &topics).await } else { Measured::default() };
    let table = Listing::new(&cx.query, topics)
        .text("Name", |it| &it.name)
        .column("State", |it| health_rank(&it.partitions))
        .column("#Partitions", |it| it.partitions.len())
        .column("#Replicas", |it| it.partitions[0].replicas.len())
        .column(OFFSETS, |it| measured.offsets(it))
        .column(RATE, |it| measured.rates.get(&it.name).copied())
        .column(SIZE, |it| total(&measured.sizes, it))
        .page()?;
    if !needs_all {
        measured = Measured::read(cx, &mut client, &table.rows).await;
    }
    let empty = if cx.query.has("q") { "No topic matches the filter." } else { "There are no topics yet." };
    let lacks_rates = is_sorted_by(&cx.query, &[RATE]) && measured.rates.is_empty() && !measured.ends.is_empty();
    let rows = table.render(empty, |topic| row(cx, topic, mark(&topic.name), &measured));
    let list = live(html! {
        (optional_warning(client.unreachable().as_deref()))
        @if lacks_rates { (awaiting_rates()) }
        div.card { (rows) }
    });
    let body = html! { (filter_form(&cx.query, "Topic name")) (list) };
    Ok(View::new("Topics", body).with_actions(html! { a.button.primary href="/topics/new" { "Create topic" } }))
}

fn row(cx: &Cx, topic: &Topic, mark: Option<&str>, measured: &Measured) -> Html {
    let subject = Subject::Topic(topic.name.clone());
    cx.session.history.view(&subject, topic_sample(topic, &measured.ends));
    let rates = cx.session.history.rates(&subject);
    let rate = match is_sorted_by(&cx.query, &[RATE]) {
        true => or_dash(measured.rates.get(&topic.name).copied().map(decimal)),
        false => latest(&rates),
    };
    html! {
        tr {
            td { (link("/topic", &topic.name)) @if let Some(mark) = mark { " " span.badge { (mark) } } }
            td { (health(&topic.partitions)) }
            td.number { (count(topic.partitions.len())) }
            td.number { (topic.partitions[0].replicas.len()) }
            td.number { (or_dash(measured.offsets(topic).map(count))) }
            (sparkline("Messages per second", &rates, &rate))
            td.number {
                (or_dash(total(&measured.sizes, topic).map(bytes)))
                @if let Some(remote) = total(&measured.remote_sizes, topic) {
                    span.muted { " local, " (bytes(remote)) " remote" }
                }
            }
        }
    }
}

pub(crate) fn form(cx: &Cx) -> Result<View, Problem> {
    let body = html! {
        form.card.body.stack.narrow method="post" {
            (nonce(cx))
            (input(&cx.form, "Name", "name", ""))
            div.row {
                (input(&cx.form, "Partitions", "partitions", "Broker default"))
                (input(&cx.form, "Replication factor", "replicas", "Broker default"))
                (select(&cx.form, "Cleanup policy", "policy", &POLICIES))
            }
            (textarea(&cx.form, "Other settings, one per line", "settings", 4, "retention.ms=86400000"))
            div.actions { button.primary { "Create topic" } a.button href="/topics" { "Cancel" } }
        }
    };
    Ok(View::new("Create topic", body))
}

/// Reads the chosen policy and the typed settings. It refuses two values for one config.
fn configs(form: &Params) -> Result<Vec<(String, String)>, Problem> {
    let mut configs = Vec::new();
    if form.has("policy") {
        configs.push(("cleanup.policy".to_owned(), form.text("policy").to_owned()));
    }
    for (line, number) in tidelog_text::content_lines(form.text("settings")) {
        let Some((name, value)) = line.split_once('=').map(|(name, value)| (name.trim(), value.trim())) else {
            return Err(Problem::invalid(format!("Line {number} of the settings is not NAME=VALUE.")));
        };
        match configs.iter().find(|(known, _)| known == name) {
            None => configs.push((name.to_owned(), value.to_owned())),
            Some((_, first)) if first == value => {}
            Some((_, first)) => {
                return Err(Problem::invalid(format!(
                    "Line {number} of the settings sets {name} to {value}, but it is already set to {first}. Keep one \
                     of the two."
                )));
            }
        }
    }
    Ok(configs)
}

pub(crate) async fn create(cx: &Cx) -> Result<Reply, Problem> {
    let (form, name) = (&cx.form, cx.form.required("name")?.trim());
    let operation = Operation::CreateTopic {
        name: name.to_owned(),
        partitions: form.number("partitions")?.unwrap_or(-1),
        replication_factor: form.number("replicas")?.unwrap_or(-1),
        configs: configs(form)?,
    };
    let mut client = cx.client().await?;
    client.write(operation).await?;
    client.await_leaders(name, 1).await;
    Ok(Reply::done("created", "/topic", name))
}
