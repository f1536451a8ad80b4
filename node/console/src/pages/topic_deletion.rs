//! The forms that empty or delete a topic.

use maud::{Html, html};
use tidelog_client::{Failure, Operation, Topic, call};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_service::losses::TopicChange;

use super::consent;
use crate::context::Cx;
use crate::problem::Problem;
use crate::view::form::{Confirmation, hidden};
use crate::view::layout::Reply;
use crate::view::widgets::card;

const ONLY_COMPACTED: &str = "Brokers delete no messages from a topic that is only compacted. To empty it, first set \
                              cleanup.policy to compact,delete.";

pub(super) fn forms(cx: &Cx, topic: &Topic, has_owner: bool, is_only_compacted: bool) -> Html {
    let fields = hidden("id", &topic.id.to_string());
    let emptying = Confirmation {
        title: "Empty topic",
        operation: "empty",
        label: "Name of the topic to empty",
        name: &topic.name,
        consequence: "This deletes all of its messages and cannot be undone. Its settings and offsets are kept.",
        action: None,
    };
    let deletion = Confirmation {
        title: "Delete topic",
        operation: "delete",
        label: "Name to confirm",
        name: &topic.name,
        consequence: "This deletes the topic with all of its messages and cannot be undone.",
        action: None,
    };
    html! {
        @if !is_only_compacted {
            (emptying.render(cx, fields.clone()))
        } @else if !has_owner {
            (card("Empty topic", html! { div.body { p.muted { (ONLY_COMPACTED) } } }))
        }
        (deletion.render(cx, fields))
    }
}

pub(super) async fn delete(cx: &Cx, topic: &Topic) -> Result<Reply, Problem> {
    cx.require_confirmation()?;
    if let Some(question) = consent::ask(cx, TopicChange::Delete).await? {
        return Ok(question.into());
    }
    cx.client().await?.write(Operation::DeleteTopicById { id: topic.id }).await?;
    Ok(Reply::done("deleted", "/topics", ""))
}

pub(super) async fn empty(cx: &Cx, topic: &Topic) -> Result<Reply, Problem> {
    cx.require_confirmation()?;
    if let Some(question) = consent::ask(cx, TopicChange::DeleteRecords).await? {
        return Ok(question.into());
    }
    let calls = topic.partitions.iter().map(|it| call::delete_records(&topic.name, it.partition, None));
    let results = cx.client().await?.write_all(calls).await;
    let emptied = results.iter().flatten().count();
    let mut problem = match results.into_iter().find_map(Result::err) {
        None => return Ok(Reply::done("emptied", "/topic", &topic.name)),
        Some(Failure::Definite { error: ErrorCode::PolicyViolation, .. }) => Problem::invalid(ONLY_COMPACTED),
        Some(Failure::Definite { error: ErrorCode::InvalidTopicException, .. }) => {
            Problem::invalid("The brokers' internal topics cannot be emptied.")
        }
        Some(failure) => Problem::requiring("Emptying a topic requires the operation Delete on it", failure),
    };
    if emptied > 0 {
        problem.message += &format!(" Only {emptied} of {} partitions were emptied.", topic.partitions.len());
    }
    Err(problem)
}
