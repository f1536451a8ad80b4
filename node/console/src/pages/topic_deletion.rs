//! The forms that empty or delete a topic, and their guard for the state of services.

use maud::{Html, html};
use tidelog_client::{Failure, Operation, Topic, call};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_service::http::StatusCode;
use tidelog_service::state_topics::{Owner, state_owner};

use crate::context::Cx;
use crate::kafka::Client;
use crate::params::Params;
use crate::problem::Problem;
use crate::view::form::{Confirmation, checkbox, hidden};
use crate::view::layout::Reply;
use crate::view::widgets::card;

const FORCE: &str = "Force, although a service loses its state";
const ONLY_COMPACTED: &str = "Brokers delete no messages from a topic that is only compacted. To empty it, first set \
                              cleanup.policy to compact,delete.";

/// Returns the service that keeps its state in a topic.
pub(super) async fn owner(cx: &Cx, client: &mut Client<'_>, topic: &str) -> Option<Owner> {
    if cx.registry_topic() == Some(topic) { Some(Owner::Registry) } else { state_owner(client.driver(), topic).await }
}

pub(super) fn describe(owner: Owner) -> String {
    format!("This topic holds the state of {owner}: {}.", owner.loss())
}

/// Fails if a running service keeps its state in the topic, unless the form forces the change.
pub(super) async fn require_no_owner(cx: &Cx, client: &mut Client<'_>, topic: &str) -> Result<(), Problem> {
    if cx.form.has("force") {
        return Ok(());
    }
    let Some(owner) = owner(cx, client, topic).await.filter(|it| it.is_running()) else { return Ok(()) };
    let message = format!("{} Nothing was changed. To continue anyway, check \"Force\".", describe(owner));
    Err(Problem::new(StatusCode::CONFLICT, "Topic in use", message))
}

/// The box is never checked in advance, not even after a rejected form.
pub(super) fn force_box(owner: Option<Owner>) -> Html {
    html! { @if owner.is_some_and(Owner::is_running) { (checkbox(&Params::default(), FORCE, "force")) } }
}

pub(super) fn forms(topic: &Topic, owner: Option<Owner>, is_only_compacted: bool) -> Html {
    let fields = html! { (hidden("id", &topic.id.to_string())) (force_box(owner)) };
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
            (emptying.render(fields.clone()))
        } @else if owner.is_none() {
            (card("Empty topic", html! { div.body { p.muted { (ONLY_COMPACTED) } } }))
        }
        (deletion.render(fields))
    }
}

pub(super) async fn delete(cx: &Cx, client: &mut Client<'_>, topic: &Topic) -> Result<Reply, Problem> {
    cx.require_confirmation()?;
    require_no_owner(cx, client, &topic.name).await?;
    client.write(Operation::DeleteTopicById { id: topic.id }).await?;
    Ok(Reply::done("deleted", "/topics", ""))
}

pub(super) async fn empty(cx: &Cx, client: &mut Client<'_>, topic: &Topic) -> Result<Reply, Problem> {
    cx.require_confirmation()?;
    require_no_owner(cx, client, &topic.name).await?;
    let calls = topic.partitions.iter().map(|it| call::delete_records(&topic.name, it.partition, None));
    let results = client.write_all(calls).await;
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
