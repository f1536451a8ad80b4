//! The partitions of a topic, and the form that adds more.

use std::slice::from_ref;

use maud::{Markup, html};
use tidelog_client::{Operation, Topic};

use crate::activity::topic_sample;
use crate::context::Cx;
use crate::history::Subject;
use crate::kafka::total;
use crate::params::url;
use crate::problem::Problem;
use crate::view::chart::{chart, latest};
use crate::view::form::{hidden, input};
use crate::view::format::{bytes, count, list, or_dash};
use crate::view::layout::{Reply, View};
use crate::view::listing::paginate;
use crate::view::widgets::{card, health, live, optional_warning, stat, table};

pub(crate) async fn show(cx: &Cx) -> Result<View, Problem> {
    let (name, mut client) = (cx.name()?, cx.client().await?);
    let mut topic = client.topic(name, "").await?;
    client.hide_new_replicas(std::slice::from_mut(&mut topic)).await;
    let (shown, pager) = paginate(&cx.query, &topic.partitions)?;
    let (starts, ends) = client.watermarks(from_ref(&topic)).await;
    let sizes = client.sizes(from_ref(&topic)).await;
    let subject = Subject::Topic(name.to_owned());
    cx.session.history.view(&subject, topic_sample(&topic, &ends));
    let rates = cx.session.history.rates(&subject);
    let rows = html! {
        @for partition in shown {
            @let (key, index) = ((name.to_owned(), partition.partition), partition.partition.to_string());
            tr {
                td.nowrap { a href=(url("/topic", &[("name", name), ("partition", &index)])) { "Partition " (index) } }
                td { (health(from_ref(partition))) }
                td { (or_dash(partition.leader)) }
                td.nowrap { (list(&partition.replicas)) }
                td.nowrap { (list(&partition.in_sync)) }
                td.number { (or_dash(starts.get(&key))) }
                td.number { (or_dash(ends.get(&key))) }
                td.number { (or_dash(sizes.get(&key).copied().map(bytes))) }
            }
        }
    };
    let columns = ["Partition", "State", "Leader", "Replicas", "In sync", "#Start offset", "#End offset", "#Size"];
    let state = html! {
        (optional_warning(client.unreachable().as_deref()))
        dl.stats {
            (stat("Partitions", count(topic.partitions.len())))
            (stat("Replication factor", topic.partitions[0].replicas.len()))
            (stat("Size", or_dash(total(&sizes, &topic).map(bytes))))
            (stat("Messages/s", latest(&rates)))
        }
        (chart("Messages per second", &rates))
        div.card { (table(&columns, rows, "")) (pager) }
    };
    Ok(View::of_topic(name, html! { (live(state)) @if cx.can_write() { (form(cx, &topic)) } }))
}

fn form(cx: &Cx, topic: &Topic) -> Markup {
    let form = html! {
        form.body.stack method="post" {
            p.muted { "Partitions cannot be removed. Adding some changes the partition that each key is written to." }
            (hidden("id", &topic.id.to_string()))
            div.row.short { (input(&cx.form, "New total", "partitions", "")) button { "Add partitions" } }
        }
    };
    card("Add partitions", form)
}

pub(crate) async fn add(cx: &Cx) -> Result<Reply, Problem> {
    let (name, partitions, mut client) = (cx.name()?, cx.form.required_number("partitions")?, cx.client().await?);
    client.topic(name, cx.form.text("id")).await?;
    client.write(Operation::CreatePartitions { name: name.to_owned(), partitions }).await?;
    client.await_leaders(name, partitions as usize).await;
    Ok(Reply::done("saved", "/topic/partitions", name))
}
