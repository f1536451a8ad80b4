//! One group of any type: its lag over time and by partition, its members, and its configs.

use std::cmp::Reverse;

use maud::{Html, html};
use tidelog_client::call::{self, TopicConfigs};
use tidelog_client::{ConfigEntry, GroupDescription, GroupMember, GroupType, Operation};
use tidelog_html::escape;
use tidelog_protocol::limits::TOPIC_NAME_BYTES_MAX;

use crate::activity::group_sample;
use crate::context::Cx;
use crate::history::Subject;
use crate::kafka::{ByPartition, GroupProgress, Watermarks};
use crate::params::named;
use crate::problem::Problem;
use crate::view::chart::{chart, latest};
use crate::view::form::deletion;
use crate::view::format::{count, or_dash, partitions};
use crate::view::layout::{Reply, View};
use crate::view::listing::Listing;
use crate::view::widgets::{self, card, link, live, optional_warning, stat};

pub(crate) async fn show(cx: &Cx) -> Result<View, Problem> {
    let (name, history, mut client) = (cx.name()?, &cx.session.history, cx.client().await?);
    let GroupDescription { group_type, state, assignor, coordinator, members, .. } =
        client.read(call::describe_any_group(name)).await?;
    let progress = client.progress(&[(name, group_type)]).await.remove(0)?;
    let committed = &progress.offsets;
    let mut owners: ByPartition<Vec<&GroupMember>> = progress.partitions().map(|it| (it.clone(), Vec::new())).collect();
    for member in &members {
        member.partitions.iter().for_each(|partition| owners.entry(partition.clone()).or_default().push(member));
    }
    // The broker does not validate the assignment, which the group's leader wrote.
    owners.retain(|(topic, _), _| (1..=TOPIC_NAME_BYTES_MAX).contains(&topic.len()));
    let topics = client.locate(&owners).await?;
    let logs = client.watermarks(&topics).await;
    let subject = Subject::Group(name.to_owned(), group_type);
    let sample = group_sample(&progress, &logs);
    history.view(&subject, sample);
    let rates = history.rates(&subject);
    // The lag of a partition without a committed offset is unknown.
    let bound = if owners.len() > committed.len() { "at least " } else { "" };
    let total_lag = sample.filter(|it| it.partitions > 0).map(|it| format!("{bound}{}", count(it.lag)));
    // Classic groups have no configs, and a user may lack the right to read them.
    let configs = match group_type {
        GroupType::Consumer | GroupType::Share => client.read(call::describe_group_configs(name)).await.ok(),
        _ => None,
    };
    let current = html! {
        (optional_warning(client.unreachable().as_deref()))
        (optional_warning(outside_the_log(committed, &logs).as_deref()))
        dl.stats {
            (stat("State", widgets::state(&state)))
            (stat("Type", group_type.name()))
            (stat("Total lag", or_dash(total_lag)))
            (stat("Messages/s", latest(&rates)))
            (stat("Members", count(members.len())))
            (stat("Assignor", or_dash(Some(escape(&assignor)).filter(|it| !it.is_empty()))))
            (stat("Coordinator", format!("Broker {coordinator}")))
        }
        div.columns { (chart("Lag", &history.lags(&subject))) (chart("Messages committed per second", &rates)) }
        (offsets(cx, &owners, &progress, &logs, group_type)?)
        (member_table(cx, &members)?)
        @if let Some(configs) = configs { (config_table(cx, &configs, group_type)?) }
    };
    let consequence = "This deletes its committed offsets. The group must have no members.";
    let body = html! { (live(current)) @if cx.can_write() { (deletion(cx, "group", name, consequence)) } };
    Ok(View::new(name, body).with_actions(html! { a.button href=(named("/group/reset", name)) { "Reset offsets" } }))
}

/// Names the partitions in which the group cannot continue from its offset.
fn outside_the_log(committed: &ByPartition<i64>, Watermarks { starts, ends }: &Watermarks) -> Option<String> {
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
    owners: &ByPartition<Vec<&GroupMember>>,
    progress: &GroupProgress,
    logs: &Watermarks,
    group_type: GroupType,
) -> Result<Html, Problem> {
    let is_share = group_type == GroupType::Share;
    let mut all: Vec<_> = owners.iter().map(|(key, owner)| (progress.lag(key, logs), key, owner)).collect();
    all.sort_by_key(|(lag, ..)| Reverse(*lag));
    let largest = all.first().and_then(|(lag, ..)| *lag).unwrap_or(0).max(1);
    let [offset, readers] = if is_share { ["#Start offset", "#Consumers"] } else { ["#Committed offset", "Consumer"] };
    let listing = Listing::new(&cx.query, all)
        .text("Topic", |(_, key, _)| &key.0)
        .column("#Partition", |(_, key, _)| key.1)
        .column("#Lag", |(lag, ..)| *lag)
        .column(offset, |(_, key, _)| progress.offsets.get(*key).copied())
        .column("#End offset", |(_, key, _)| logs.ends.get(*key).copied());
    let listing = match is_share {
        true => listing.column(readers, |(.., owner)| owner.len()),
        false => listing.column(readers, |(.., owner)| owner.last().map(|member| consumer_name(member).to_owned())),
    };
    let rows = listing.page()?.render("The group has no committed offsets.", |&(lag, key, owner)| {
        html! {
            tr {
                td { (link("/topic", &key.0)) }
                td.number { (key.1) }
                td.number {
                    div.sparkline {
                        progress value=(lag.unwrap_or(0)) max=(largest) aria-hidden="true" {}
                        span { (or_dash(lag.map(count))) }
                    }
                }
                td.number { (or_dash(progress.offsets.get(key))) }
                td.number {
                    @match logs.ends.get(key) { Some(end) => (end), None => span.badge.error { "unavailable" } }
                }
                @if is_share {
                    td.number { (count(owner.len())) }
                } @else {
                    @let owner = owner.last();
                    td.name title=[owner.map(|member| escape(&member.id))] {
                        (or_dash(owner.map(|member| escape(consumer_name(member)))))
                    }
                }
            }
        }
    });
    Ok(card("Partitions", rows))
}

fn consumer_name(member: &GroupMember) -> &str {
    member.instance.as_deref().unwrap_or(&member.client_id)
}

fn member_table(cx: &Cx, members: &[GroupMember]) -> Result<Html, Problem> {
    let table = Listing::<&GroupMember>::named("members", &cx.query, members.iter().collect())
        .text("Member", |it| &it.id)
        .text("Client id", |it| &it.client_id)
        .text("Host", |it| &it.host)
        .column("Partitions", |it| partitions(&it.partitions))
        .page()?;
    let rows = table.render("The group has no members.", |member| {
        html! {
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
    });
    Ok(card("Members", rows))
}

/// Lists the configs that apply to a group's type.
fn config_table(cx: &Cx, configs: &TopicConfigs, group_type: GroupType) -> Result<Html, Problem> {
    let entries: Vec<&ConfigEntry> =
        configs.entries.iter().filter(|entry| entry.name.starts_with(group_type.name())).collect();
    let source = |name: &str| -> &'static str { if configs.overrides.contains(name) { "Group" } else { "Broker" } };
    let table = Listing::named("configs", &cx.query, entries)
        .text("Config", |it| &it.name)
        .column("Value", |it| it.value.clone())
        .text("Set by", |it| source(&it.name))
        .whole()?;
    let rows = table.render("The group has no configs.", |entry| {
        html! {
            tr {
                td.mono { (escape(&entry.name)) }
                td.mono { (escape(entry.value.as_deref().unwrap_or_default())) }
                td { (source(&entry.name)) }
            }
        }
    });
    Ok(card("Configs", rows))
}

pub(crate) async fn delete(cx: &Cx) -> Result<Reply, Problem> {
    cx.require_confirmation()?;
    cx.client().await?.write(Operation::DeleteGroup { group: cx.name()?.to_owned() }).await?;
    Ok(Reply::done("deleted", "/groups", ""))
}
