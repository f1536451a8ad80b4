//! One consumer group: its lag over time and by partition, and its members.

use std::cmp::Reverse;

use maud::{Markup, html};
use tidelog_client::call::{self, Group};
use tidelog_client::{GroupMember, Operation};
use tidelog_html::escape;
use tidelog_protocol::limits::TOPIC_NAME_BYTES_MAX;

use crate::activity::{group_sample, lag};
use crate::context::Cx;
use crate::history::Subject;
use crate::kafka::ByPartition;
use crate::params::named;
use crate::problem::Problem;
use crate::view::chart::{chart, latest};
use crate::view::form::deletion;
use crate::view::format::{count, or_dash, partitions};
use crate::view::layout::{Reply, View};
use crate::view::listing::paginate;
use crate::view::widgets::{self, card, link, live, optional_warning, stat, table};

pub(crate) async fn show(cx: &Cx) -> Result<View, Problem> {
    let (name, history, mut client) = (cx.name()?, &cx.session.history, cx.client().await?);
    let Group { state, protocol, coordinator, members, .. } = client.read(call::describe_group(name)).await?;
    let committed = client.committed(&[name]).await.remove(0)?;
    let mut owners: ByPartition<_> = committed.keys().map(|partition| (partition.clone(), None)).collect();
    owners.extend(members.iter().flat_map(|member| member.partitions.iter().map(move |it| (it.clone(), Some(member)))));
    // The broker does not validate the assignment, which the group's leader wrote.
    owners.retain(|(topic, _), _| (1..=TOPIC_NAME_BYTES_MAX).contains(&topic.len()));
    let topics = client.locate(&owners).await?;
    let (starts, ends) = client.watermarks(&topics).await;
    let (subject, sample) = (Subject::Group(name.to_owned()), group_sample(&committed, &ends));
    history.view(&subject, sample);
    let rates = history.rates(&subject);
    // The lag of a partition without a committed offset is unknown.
    let bound = if owners.len() > committed.len() { "at least " } else { "" };
    let total_lag = sample.filter(|it| it.partitions > 0).map(|it| format!("{bound}{}", count(it.lag)));
    let current = html! {
        (optional_warning(client.unreachable().as_deref()))
        (optional_warning(outside_the_log(&committed, &starts, &ends).as_deref()))
        dl.stats {
            (stat("State", widgets::state(&state)))
            (stat("Total lag", or_dash(total_lag)))
            (stat("Messages/s", latest(&rates)))
            (stat("Members", count(members.len())))
            (stat("Assignor", or_dash(Some(escape(&protocol)).filter(|it| !it.is_empty()))))
            (stat("Coordinator", format!("Broker {coordinator}")))
        }
        div.columns { (chart("Lag", &history.lags(&subject))) (chart("Messages committed per second", &rates)) }
        (offsets(cx, &owners, &committed, &ends)?)
        (member_table(&members))
    };
    let consequence = "This deletes its committed offsets. The group must have no members.";
    let body = html! { (live(current)) @if cx.can_write() { (deletion("group", name, "", consequence)) } };
    Ok(View::new(name, body).with_actions(html! { a.button href=(named("/group/reset", name)) { "Reset offsets" } }))
}

/// Names the partitions whose lag is not what the group will read.
fn outside_the_log(committed: &ByPartition<i64>, starts: &ByPartition<i64>, ends: &ByPartition<i64>) -> Option<String> {
    let is_outside =
        |key, offset| starts.get(key).is_some_and(|it| offset < it) || ends.get(key).is_some_and(|it| offset > it);
    let outside: Vec<_> =
        committed.iter().filter(|(key, offset)| is_outside(*key, *offset)).map(|it| it.0.clone()).collect();
    let consequence = "Consumers will continue where their auto.offset.reset says, and may skip messages.";
    (!outside.is_empty())
        .then(|| format!("The committed offset is outside the log in {}. {consequence}", partitions(&outside)))
}

/// Lists the partitions, those with the most lag first.
fn offsets(
    cx: &Cx,
    owners: &ByPartition<Option<&GroupMember>>,
    committed: &ByPartition<i64>,
    ends: &ByPartition<i64>,
) -> Result<Markup, Problem> {
    let lag_of = |key| Some(lag(*committed.get(key)?, *ends.get(key)?));
    let mut all: Vec<_> = owners.iter().map(|(key, owner)| (lag_of(key), key, owner)).collect();
    all.sort_by_key(|(lag, ..)| Reverse(*lag));
    let largest = all.first().and_then(|(lag, ..)| *lag).unwrap_or(0).max(1);
    let (shown, pager) = paginate(&cx.query, &all)?;
    let rows = html! {
        @for &(lag, key, owner) in shown {
            tr {
                td { (link("/topic", &key.0)) }
                td.number { (key.1) }
                td.number {
                    div.sparkline {
                        progress value=(lag.unwrap_or(0)) max=(largest) aria-hidden="true" {}
                        span { (or_dash(lag.map(count))) }
                    }
                }
                td.number { (or_dash(committed.get(key))) }
                td.number { @match ends.get(key) { Some(end) => (end), None => span.badge.error { "unavailable" } } }
                td.name title=[owner.map(|member| escape(&member.id))] {
                    (or_dash(owner.map(|member| escape(member.instance.as_ref().unwrap_or(&member.client_id)))))
                }
            }
        }
    };
    let columns = ["Topic", "#Partition", "#Lag", "#Committed offset", "#End offset", "Consumer"];
    Ok(card("Partitions", html! { (table(&columns, rows, "The group has no committed offsets.")) (pager) }))
}

fn member_table(members: &[GroupMember]) -> Markup {
    let rows = html! {
        @for member in members {
            tr {
                td.name {
                    (escape(&member.id))
                    @if let Some(instance) = &member.instance { " " span.badge { (escape(instance)) } }
                }
                td.name { (escape(&member.client_id)) }
                td.mono { (escape(member.host.trim_start_matches('/'))) }
                td.name { (partitions(&member.partitions)) }
            }
        }
    };
    card("Members", table(&["Member", "Client id", "Host", "Partitions"], rows, "The group has no members."))
}

pub(crate) async fn delete(cx: &Cx) -> Result<Reply, Problem> {
    cx.require_confirmation()?;
    cx.client().await?.write(Operation::DeleteGroup { group: cx.name()?.to_owned() }).await?;
    Ok(Reply::done("deleted", "/groups", ""))
}
