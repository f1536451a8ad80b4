//! The part of the cluster page that shows the running moves and the balancer, and the form that cancels a move.

use maud::{Markup, html};
use tidelog_client::{Failure, Moves, PartitionMove, Reassignment, call};
use tidelog_html::escape;
use tidelog_protocol::kafka::ErrorCode;

use crate::context::Cx;
use crate::problem::Problem;
use crate::view::form::hidden;
use crate::view::format::{bytes, count, list, or_dash};
use crate::view::layout::Reply;
use crate::view::widgets::{card, link, table, warning};

const SHOWN_MAX: usize = 50;

/// Shows nothing unless a move is running or the balancer needs help. Stalled moves come first.
pub(super) fn section(cx: &Cx, moves: &Moves) -> Markup {
    let mut running: Vec<&PartitionMove> = moves.running.iter().collect();
    running.sort_by_key(|it| !it.is_stalled);
    let rows = html! { @for running in running.iter().take(SHOWN_MAX) { (row(cx, running)) } };
    let columns = ["Topic", "#Partition", "To brokers", "From brokers", "Started by", "#Left to copy", "State", ""];
    html! {
        @if let Some(state) = &moves.balancer && moves.is_balancer_blocked {
            (warning(&format!("The balancer {state}.")))
        }
        @if running.len() > SHOWN_MAX {
            p.notice { "The command " code { "tidelog partition list" } " shows all " (count(running.len())) " moves." }
        }
        @if !running.is_empty() { (card("Moves", table(&columns, rows, ""))) }
    }
}

fn row(cx: &Cx, running: &PartitionMove) -> Markup {
    let kept = running.target.iter().filter(|broker| !running.adding.contains(broker));
    let remaining = running.remaining_bytes.map(|left| bytes(i64::try_from(left).unwrap_or(i64::MAX)));
    html! {
        tr {
            td { (link("/topic/partitions", &running.topic)) }
            td.number { (running.partition) }
            td.nowrap { (list(&running.target)) }
            td.nowrap { (list(kept.chain(&running.removing))) }
            td { (escape(&running.cause)) }
            td.number { (or_dash(remaining)) }
            td { span.state.(if running.is_stalled { "warn" } else { "ok" }) { (escape(&running.state)) } }
            td {
                @if cx.can_write() {
                    form method="post" action="/" {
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
