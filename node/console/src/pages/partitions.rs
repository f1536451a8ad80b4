//! The partitions of a topic, and the form that adds more.

use std::slice::from_ref;

use maud::{Html, html};
use tidelog_client::{Operation, Partition, Topic};
use tidelog_service::losses::TopicChange;

use super::consent;
use crate::activity::topic_sample;
use crate::context::Cx;
use crate::history::Subject;
use crate::kafka::{ByPartition, Watermarks, tier_sizes, total};
use crate::params::url;
use crate::problem::Problem;
use crate::view::chart::{chart, latest};
use crate::view::form::{hidden, input, nonce};
use crate::view::format::{bytes, count, list, or_dash};
use crate::view::layout::{Reply, View};
use crate::view::listing::Listing;
use crate::view::widgets::{card, health, health_rank, live, optional_warning, stat};

pub(crate) async fn show(cx: &Cx) -> Result<View, Problem> {
    let (name, mut client) = (cx.name()?, cx.client().await?);
    let mut topic = client.topic(name, "").await?;
    client.hide_new_replicas(std::slice::from_mut(&mut topic)).await;
    let Watermarks { starts, ends } = client.watermarks(from_ref(&topic)).await;
    let sizes = client.sizes(from_ref(&topic)).await;
    let tiers = client.tiers(from_ref(&topic)).await;
    let is_tiered = !tiers.is_empty();
    let remote = tier_sizes(&tiers, |it| it.remote_bytes);
    let pending = tier_sizes(&tiers, |it| it.pending_bytes);
    let subject = Subject::Topic(name.to_owned());
    cx.session.history.view(&subject, topic_sample(&topic, &ends));
    let rates = cx.session.history.rates(&subject);
    let value = |values: &ByPartition<i64>, it: &Partition| values.get(&(name.to_owned(), it.partition)).copied();
    let mut table = Listing::<&Partition>::new(&cx.query, topic.partitions.iter().collect())
        .column("Partition", |it| it.partition)
        .column("State", |it| health_rank(from_ref(*it)))
        .column("Leader", |it| it.leader)
        .column("Replicas", |it| list(&it.replicas))
        .column("In sync", |it| list(&it.in_sync))
        .column("#Start offset", |it| value(&starts, it))
        .column("#End offset", |it| value(&ends, it))
        .column(if is_tiered { "#Local size" } else { "#Size" }, |it| value(&sizes, it));
    if is_tiered {
        table = table.column("#Remote size", |it| value(&remote, it));
    }
    let rows = table.page()?.render("", |&partition| {
        let index = partition.partition.to_string();
        html! {
            tr {
                td.nowrap { a href=(url("/topic", &[("name", name), ("partition", &index)])) { "Partition " (index) } }
                td { (health(from_ref(partition))) }
                td { (or_dash(partition.leader)) }
                td.nowrap { (list(&partition.replicas)) }
                td.nowrap { (list(&partition.in_sync)) }
                td.number { (or_dash(value(&starts, partition))) }
                td.number { (or_dash(value(&ends, partition))) }
                td.number { (or_dash(value(&sizes, partition).map(bytes))) }
                @if is_tiered {
                    td.number { (or_dash(value(&remote, partition).map(bytes))) }
                }
            }
        }
    });
    let state = html! {
        (optional_warning(client.unreachable().as_deref()))
        dl.stats {
            (stat("Partitions", count(topic.partitions.len())))
            (stat("Replication factor", topic.partitions[0].replicas.len()))
            (stat(if is_tiered { "Local size" } else { "Size" }, or_dash(total(&sizes, &topic).map(bytes))))
            @if is_tiered {
                (stat("Remote size", or_dash(total(&remote, &topic).map(bytes))))
                (stat("To upload", or_dash(total(&pending, &topic).map(bytes))))
            }
            (stat("Messages/s", latest(&rates)))
        }
        (chart("Messages per second", &rates))
        div.card { (rows) }
    };
    Ok(View::of_topic(name, html! { (live(state)) @if cx.can_write() { (form(cx, &topic)) } }))
}

fn form(cx: &Cx, topic: &Topic) -> Html {
    let form = html! {
        form.body.stack method="post" {
            p.muted { "Partitions cannot be removed. Adding some changes the partition that each key is written to." }
            (nonce(cx))
            (hidden("id", &topic.id.to_string()))
            div.row.short { (input(&cx.form, "New total", "partitions", "")) button { "Add partitions" } }
        }
    };
    card("Add partitions", form)
}

pub(crate) async fn add(cx: &Cx) -> Result<Reply, Problem> {
    let name = cx.name()?;
    let partitions = cx.form.required_number("partitions")?;
    if let Some(question) = consent::ask(cx, TopicChange::AddPartitions).await? {
        return Ok(question.into());
    }
    let mut client = cx.client().await?;
    client.topic(name, cx.form.text("id")).await?;
    client.write(Operation::CreatePartitions { name: name.to_owned(), partitions }).await?;
    client.await_leaders(name, partitions as usize).await;
    Ok(Reply::done("saved", "/topic/partitions", name))
}
