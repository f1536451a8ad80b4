//! The overview: brokers, the controller quorum, and the partitions that need attention.

use std::collections::BTreeMap;

use maud::{Html, html};
use tidelog_client::call::{self, Cluster};
use tidelog_client::{QuorumMember, Topic};
use tidelog_html::escape;
use tidelog_protocol::security::AclOperation;
use tidelog_service::http::StatusCode;

use crate::cluster_status::{
    BrokerState, ClusterState, PAUSED, awaits_admission, has_store_problem, is_paused, no_leader_hint,
    partition_counts, role, store_state,
};
use crate::context::Cx;
use crate::damage::{DamagedPartition, damaged_partitions};
use crate::problem::Problem;
use crate::view::format::{bytes, count, duration, list, or_dash};
use crate::view::layout::View;
use crate::view::listing::Listing;
use crate::view::widgets::{card, health, health_rank, link, live, optional_warning, stat, state, warning};

/// The damage that the running brokers report.
struct Damage {
    partitions: Vec<DamagedPartition>,
    /// The ids of the brokers that are up but did not respond.
    unchecked: String,
}

struct Overview {
    cluster: ClusterState,
    is_paused: bool,
    /// The size of each broker that is up.
    sizes: BTreeMap<i32, i64>,
    damage: Damage,
    /// The addresses that did not respond.
    unreachable: Option<String>,
}

pub(crate) async fn show(cx: &Cx) -> Result<View, Problem> {
    let body = match read(cx).await {
        Ok(Overview { cluster, is_paused, sizes, damage, unreachable }) => html! {
            (optional_warning(unreachable.as_deref()))
            (notices(&cluster, is_paused))
            (damage_notices(&damage))
            (summary(&cluster, is_paused, &sizes, &damage))
            @if cluster.leader.is_none() { (local_status(cx).await) }
            (brokers(cx, &cluster, &sizes)?)
            (super::moves::section(cx, &cluster.moves)?)
            (unhealthy_partitions(cx, &cluster.topics)?)
            div.columns { (quorum(cx, &cluster)?) (details(&cluster)) }
        },
        Err(problem) if problem.status == StatusCode::FORBIDDEN => limited(cx).await?,
        Err(problem) => html! {
            p.notice.error { strong { "The cluster is not available. " } (escape(&problem.message)) }
            @if cx.may(AclOperation::Describe).await.unwrap_or(false) { (local_status(cx).await) }
        },
    };
    Ok(View::new("Cluster", live(body)))
}

/// The overview for a user who may not describe the cluster.
async fn limited(cx: &Cx) -> Result<Html, Problem> {
    let Cluster { brokers, topics, .. } = cx.client().await?.read(call::describe(None)).await?;
    let (partitions, _, offline) = partition_counts(&topics);
    let table = Listing::named("brokers", &cx.query, brokers)
        .column("Broker", |it| it.id)
        .column("Address", |it| format!("{}:{}", it.host, it.port))
        .whole()?;
    let rows = table.render("No broker has registered yet.", |it| {
        html! { tr { td { (super::broker::link(it.id)) } td.mono { (escape(&it.host)) ":" (it.port) } } }
    });
    Ok(html! {
        p.notice { "The quorum and the state of the brokers require the operation Describe on the cluster." }
        dl.stats {
            (stat("Your topics", count(topics.len())))
            (stat("Partitions", count(partitions)))
            (stat("Without a leader", count(offline)))
        }
        (card("Brokers", rows))
        (unhealthy_partitions(cx, &topics)?)
    })
}

async fn read(cx: &Cx) -> Result<Overview, Problem> {
    let mut client = cx.client().await?;
    let cluster = ClusterState::fetch(async |operation| client.read(operation.into()).await)
        .await
        .map_err(|(_, failure)| failure)?;
    let is_paused = is_paused(async |operation| client.read(operation.into()).await).await?;
    let up = cluster.brokers.iter().filter(|broker| broker.state == "up").map(|broker| broker.node);
    let results = client.read_all(up.clone().map(call::describe_sizes)).await;
    let reports: Vec<_> = up.clone().zip(client.read_all(up.clone().map(call::describe_damage)).await).collect();
    let unchecked = list(reports.iter().filter(|(_, report)| report.is_err()).map(|(broker, _)| broker));
    let reports = reports.into_iter().filter_map(|(broker, report)| Some((broker, report.ok()?)));
    let damage = Damage { partitions: damaged_partitions(&cluster.topics, reports), unchecked };
    let sizes =
        up.zip(results).filter_map(|(broker, sizes)| Some((broker, sizes.ok()?.iter().map(|it| it.bytes).sum())));
    let sizes = sizes.collect();
    Ok(Overview { cluster, is_paused, sizes, damage, unreachable: client.unreachable() })
}

fn damage_notices(Damage { partitions: damaged, unchecked }: &Damage) -> Html {
    const SHOWN_MAX: usize = 10;
    html! {
        @for partition in damaged.iter().take(SHOWN_MAX) {
            p.notice.(if partition.is_repairable() { "warn" } else { "error" }) { (escape(&partition.message())) "." }
        }
        @if !unchecked.is_empty() {
            (warning(&format!("These brokers did not report the state of their files: {unchecked}.")))
        }
        @if damaged.len() > SHOWN_MAX {
            (warning(&format!("`tidelog cluster status` lists all {} damaged partitions.", count(damaged.len()))))
        }
    }
}

fn notices(cluster: &ClusterState, is_paused: bool) -> Html {
    let ClusterState { leader, members, level, newest, .. } = cluster;
    html! {
        @if leader.is_none() {
            p.notice.error { strong { "No quorum: " } (no_leader_hint(members).unwrap_or_else(|lost| lost)) "." }
        }
        @if is_paused {
            (warning(&format!("The cluster is {PAUSED}.")))
        }
        @for problem in cluster.nodes.iter().filter_map(|node| node.problem.as_deref()) {
            p.notice.error { strong { "Data directory: " } (escape(problem)) "." }
        }
        @for shortage in cluster.nodes.iter().filter_map(|node| node.memory_shortage.as_deref()) {
            p.notice.error { strong { "Memory: " } (escape(shortage)) "." }
        }
        @for link in cluster.broken_links() {
            (warning(&format!("Broken link: {link}.")))
        }
        @for node in members.iter().filter(|member| awaits_admission(member)).map(|member| member.node) {
            (warning(&format!("Broker {node} has an empty disk. To admit it, run `tidelog cluster admit {node}`.")))
        }
        @for state in cluster.nodes.iter().filter(|node| has_store_problem(node)).filter_map(store_state) {
            (warning(&format!("The {}.", state.trim_end_matches('.'))))
        }
        @if level < newest {
            (warning(&format!("Run `tidelog cluster upgrade` once every broker supports feature level {newest}.")))
        }
    }
}

fn summary(cluster: &ClusterState, is_paused: bool, sizes: &BTreeMap<i32, i64>, damage: &Damage) -> Html {
    let damaged = &damage.partitions;
    let (partitions, under_replicated, offline) = partition_counts(&cluster.topics);
    let up = cluster.brokers.iter().filter(|broker| broker.state == "up").count();
    let (tone, health) = match cluster.leader {
        None => ("error", "No quorum"),
        Some(_) if cluster.nodes.iter().any(|node| node.problem.is_some()) => ("error", "Needs repair"),
        Some(_) if offline > 0 => ("error", "Partly offline"),
        Some(_) if cluster.nodes.iter().any(|node| node.memory_shortage.is_some()) => ("error", "Out of memory"),
        Some(_) if damaged.iter().any(|it| !it.is_repairable()) => ("error", "Damaged"),
        Some(_) if !damaged.is_empty() || under_replicated > 0 || up < cluster.brokers.len() => ("warn", "Degraded"),
        Some(_) if !cluster.broken_links().is_empty() => ("warn", "Degraded"),
        Some(_) if !damage.unchecked.is_empty() => ("warn", "Unknown"),
        Some(_) if is_paused => ("warn", "Paused"),
        Some(_) => ("ok", "Healthy"),
    };
    let bound = if sizes.len() < cluster.brokers.len() { "at least " } else { "" };
    let size = (!sizes.is_empty()).then(|| format!("{bound}{}", bytes(sizes.values().sum())));
    html! {
        dl.stats {
            (stat("Status", html! { span.state.(tone) { (health) } }))
            (stat("Brokers up", format!("{up} of {}", cluster.brokers.len())))
            (stat("Topics", count(cluster.topics.len())))
            (stat("Partitions", count(partitions)))
            (stat("Without a leader", count(offline)))
            (stat("Size of all replicas", or_dash(size)))
        }
    }
}

fn brokers(cx: &Cx, cluster: &ClusterState, sizes: &BTreeMap<i32, i64>) -> Result<Html, Problem> {
    let partitions = || cluster.topics.iter().flat_map(|topic| &topic.partitions);
    let leaders = |node: i32| partitions().filter(|it| it.leader == Some(node)).count();
    let replicas = |node: i32| partitions().filter(|it| it.replicas.contains(&node)).count();
    let table = Listing::<&BrokerState>::named("brokers", &cx.query, cluster.brokers.iter().collect())
        .column("Broker", |it| it.node)
        .text("State", |it| it.state)
        .text("Address", |it| &it.address)
        .column("#Leaders", |it| leaders(it.node))
        .column("#Replicas", |it| replicas(it.node))
        .column("#Size", |it| sizes.get(&it.node).copied())
        .whole()?;
    let rows = table.render("No broker has registered yet.", |broker| {
        html! {
            tr {
                td.nowrap {
                    (super::broker::link(broker.node))
                    @if cluster.leader == Some(broker.node) { " " span.badge.info { "controller" } }
                }
                td.nowrap {
                    (state(broker.state))
                    @if let Some(silent) = broker.silent.filter(|_| broker.state != "up") {
                        span.muted { " silent for " (duration(silent.as_millis() as i64)) }
                    }
                }
                td.mono { (escape(&broker.address)) }
                td.number { (count(leaders(broker.node))) }
                td.number { (count(replicas(broker.node))) }
                td.number { (or_dash(sizes.get(&broker.node).copied().map(bytes))) }
            }
        }
    });
    Ok(card("Brokers", rows))
}

fn unhealthy_partitions(cx: &Cx, topics: &[Topic]) -> Result<Html, Problem> {
    let all = topics.iter().flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)));
    let mut found: Vec<_> = all.filter(|(_, it)| it.leader.is_none() || it.in_sync.len() < it.replicas.len()).collect();
    found.sort_by_key(|(_, partition)| partition.leader.is_some());
    let table = Listing::new(&cx.query, found)
        .text("Topic", |(topic, _)| &topic.name)
        .column("#Partition", |(_, it)| it.partition)
        .column("State", |(_, it)| health_rank(std::slice::from_ref(*it)))
        .column("Replicas", |(_, it)| list(&it.replicas))
        .column("In sync", |(_, it)| list(&it.in_sync))
        .page()?;
    let rows = table.render("", |&(topic, partition)| {
        html! {
            tr {
                td { (link("/topic/partitions", &topic.name)) }
                td.number { (partition.partition) }
                td { (health(std::slice::from_ref(partition))) }
                td { (list(&partition.replicas)) }
                td { (list(&partition.in_sync)) }
            }
        }
    });
    Ok(html! { @if !table.rows.is_empty() { (card("Partitions that need attention", rows)) } })
}

fn quorum(cx: &Cx, cluster: &ClusterState) -> Result<Html, Problem> {
    let role_of = |member: &QuorumMember| -> &'static str {
        if member.voter && cluster.leader == Some(member.node) { "leader" } else { role(member) }
    };
    let behind = |member: &QuorumMember| member.end.map(|end| (cluster.committed - end).max(0));
    let table = Listing::<&QuorumMember>::named("quorum", &cx.query, cluster.members.iter().collect())
        .column("Member", |it| it.node)
        .text("Role", |it| role_of(it))
        .column("#Entries behind", |it| behind(it))
        .whole()?;
    let rows = table.render("The members are not known.", |&member| {
        html! {
            tr {
                td { "Broker " (member.node) }
                td { (role_of(member)) }
                td.number { (or_dash(behind(member).map(count))) }
            }
        }
    });
    Ok(card("Controller quorum", rows))
}

fn details(cluster: &ClusterState) -> Html {
    let facts = html! {
        dl.facts {
            (stat("Cluster id", html! { code { (or_dash(cluster.id.as_deref().map(escape))) } }))
            (stat("Feature level", cluster.level.0))
            @if let Some(state) = &cluster.moves.balancer { (stat("Balancer", escape(state))) }
            (stat("Controller epoch", cluster.epoch))
            (stat("Under-replicated partitions", count(partition_counts(&cluster.topics).1)))
        }
    };
    card("Details", facts)
}

/// Shows what the broker in this process knows, which needs no quorum.
async fn local_status(cx: &Cx) -> Html {
    let Some(status) = cx.session.clients.broker.status().await else {
        return warning("The broker in this process is not responding.");
    };
    let facts = html! {
        dl.facts {
            (stat("Broker id", status.node.0))
            (stat("Membership", format!("{:?}", status.membership)))
            (stat("Waiting for", escape(if status.ready { "nothing" } else { &status.waiting_for })))
            (stat("Replicas", count(status.groups.len())))
            (stat("Replicas without a leader", count(status.groups.iter().filter(|it| it.leader.0 == 0).count())))
            (stat("Client connections", count(status.connections)))
        }
    };
    card("This broker", facts)
}
