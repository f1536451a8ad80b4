//! The part of the cluster page that shows the running moves and the balancer, and the form that cancels a move.

use maud::{Html, html};
use tidelog_client::{Failure, Moves, PartitionMove, Reassignment, call};
use tidelog_html::escape;
use tidelog_protocol::kafka::ErrorCode;

use crate::context::Cx;
use crate::problem::Problem;
use crate::view::form::{hidden, nonce};
use crate::view::format::{bytes, list, or_dash};
use crate::view::layout::Reply;
use crate::view::listing::Listing;
use crate::view::widgets::{card, link, warning};

/// Shows nothing unless a move is running or the balancer needs help. Stalled moves come first.
pub(super) fn section(cx: &Cx, moves: &Moves) -> Result<Html, Problem> {
    let mut running: Vec<&PartitionMove> = moves.running.iter().collect();
    running.sort_by_key(|it| !it.is_stalled);
    let table = Listing::named("moves", &cx.query, running)
        .text("Topic", |it| &it.topic)
        .column("#Partition", |it| it.partition)
        .column("To brokers", |it| list(&it.target))
        .column("From brokers", |it| former_brokers(it))
        .text("Started by", |it| &it.cause)
        .column("#Left to copy", |it| it.remaining_bytes)
        .text("State", |it| &it.state)
        .buttons()
        .page()?;
    let rows = table.render("", |it| row(cx, it));
    Ok(html! {
        @if let Some(state) = &moves.balancer && moves.is_balancer_blocked {
            (warning(&format!("The balancer {state}.")))
        }
        @if !table.rows.is_empty() { (card("Moves", rows)) }
    })
}

fn former_brokers(running: &PartitionMove) -> String {
    list(running.target.iter().filter(|broker| !running.adding.contains(broker)).chain(&running.removing))
}

fn row(cx: &Cx, running: &PartitionMove) -> Html {
    let remaining = running.remaining_bytes.map(|left| bytes(i64::try_from(left).unwrap_or(i64::MAX)));
    html! {
        tr {
            td { (link("/topic/partitions", &running.topic)) }
            td.number { (running.partition) }
            td.nowrap { (list(&running.target)) }
            td.nowrap { (former_brokers(running)) }
            td { (escape(&running.cause)) }
            td.number { (or_dash(remaining)) }
            td { span.state.(if running.is_stalled { "warn" } else { "ok" }) { (escape(&running.state)) } }
            td {
                @if cx.can_write() {
                    form method="post" action="/" {
                        (nonce(cx))
                        (hidden("topic", &running.topic))
                        (hidden("partition", &running.partition.to_string()))
                        button { "Cancel" }
                    }
                }
            }
        }
    }
}

pub(crate) async fn cancel(cx: &Cx) -> Result<Reply, Problem> {
    let change = (cx.form.required("topic")?.to_owned(), cx.form.required_number("partition")?, Reassignment::Cancel);
    let results = cx.client().await?.write(call::reassign(vec![change])).await?;
    match results.into_iter().find(|result| result.error != ErrorCode::None) {
        Some(failed) => Err(Failure::Definite { error: failed.error, message: failed.message }.into()),
        None => Ok(Reply::done("cancelled", "/", "")),
    }
}
