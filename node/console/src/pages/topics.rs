//! The list of topics, and the form that creates one.

use maud::html;
use tidelog_client::Operation;

use crate::activity::topic_sample;
use crate::context::Cx;
use crate::history::Subject;
use crate::kafka::total;
use crate::problem::Problem;
use crate::view::chart::{latest, sparkline};
use crate::view::form::{input, select, textarea};
use crate::view::format::{bytes, count, or_dash};
use crate::view::layout::{Reply, View};
use crate::view::listing::{filter, filter_form, paginate};
use crate::view::widgets::{health, link, live, optional_warning, table};

const POLICIES: [(&str, &str); 4] = [
    ("", "Broker default"),
    ("delete", "Delete old messages"),
    ("compact", "Keep the latest of each key"),
    ("compact,delete", "Compact and delete"),
];

pub(crate) async fn list(cx: &Cx) -> Result<View, Problem> {
    let mut client = cx.client().await?;
    let mut topics = client.topics(None).await?;
    filter(&cx.query, &mut topics, |topic| &topic.name);
    topics.sort_by_key(|topic| topic.name.starts_with("__"));
    client.hide_new_replicas(&mut topics).await;
    let (shown, pager) = paginate(&cx.query, &topics)?;
    let (starts, ends) = client.watermarks(shown).await;
    let sizes = client.sizes(shown).await;
    let rows = shown.iter().map(|topic| {
        let subject = Subject::Topic(topic.name.clone());
        cx.session.history.view(&subject, topic_sample(topic, &ends));
        let rates = cx.session.history.rates(&subject);
        let offsets = total(&ends, topic).zip(total(&starts, topic)).map(|(end, start)| end - start);
        html! {
            tr {
                td { (link("/topic", &topic.name)) @if topic.name.starts_with("__") { " " span.badge { "internal" } } }
                td { (health(&topic.partitions)) }
                td.number { (count(topic.partitions.len())) }
                td.number { (topic.partitions[0].replicas.len()) }
                td.number { (or_dash(offsets.map(count))) }
                (sparkline("Messages per second", &rates, &latest(&rates)))
                td.number { (or_dash(total(&sizes, topic).map(bytes))) }
            }
        }
    });
    let columns = ["Name", "State", "#Partitions", "#Replicas", "#Offsets", "#Messages/s", "#Size"];
    let empty = if cx.query.has("q") { "No topic matches the filter." } else { "There are no topics yet." };
    let table = table(&columns, html! { @for row in rows { (row) } }, empty);
    let list = live(html! { (optional_warning(client.unreachable().as_deref())) div.card { (table) (pager) } });
    let body = html! { (filter_form(&cx.query, "Topic name")) (list) };
    Ok(View::new("Topics", body).with_actions(html! { a.button.primary href="/topics/new" { "Create topic" } }))
}

pub(crate) fn form(cx: &Cx) -> Result<View, Problem> {
    let body = html! {
        form.card.body.stack.narrow method="post" {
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

pub(crate) async fn create(cx: &Cx) -> Result<Reply, Problem> {
    let (form, name) = (&cx.form, cx.form.required("name")?.trim());
    let configs = tidelog_text::content_lines(form.text("settings")).map(|(line, number)| {
        let pair = line.split_once('=').map(|(name, value)| (name.trim().to_owned(), value.trim().to_owned()));
        pair.ok_or_else(|| Problem::invalid(format!("Line {number} of the settings is not NAME=VALUE.")))
    });
    let policy = form.has("policy").then(|| Ok(("cleanup.policy".to_owned(), form.text("policy").to_owned())));
    let operation = Operation::CreateTopic {
        name: name.to_owned(),
        partitions: form.number("partitions")?.unwrap_or(-1),
        replication_factor: form.number("replicas")?.unwrap_or(-1),
        configs: configs.chain(policy).collect::<Result<_, _>>()?,
    };
    let mut client = cx.client().await?;
    client.write(operation).await?;
    client.await_leaders(name, 1).await;
    Ok(Reply::done("created", "/topic", name))
}
