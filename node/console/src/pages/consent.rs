//! Asks for consent to a change that loses more than it names.
//!
//! The page that asks has no other field to edit, and a consent holds only for the losses that it has listed.

use maud::html;
use tidelog_html::escape;
use tidelog_protocol::security::AclOperation;
use tidelog_rest::encoded;
use tidelog_service::http::StatusCode;
use tidelog_service::losses::{self, Loss, TopicChange};
use tidelog_service::state_topics::Owner;

use super::connectors::{items, text};
use crate::context::Cx;
use crate::params::{fingerprint, named};
use crate::problem::Problem;
use crate::view::form::{NONCE, hidden, nonce};
use crate::view::layout::View;

const ACCEPT: &str = "accept";

/// Returns the page that asks, unless the change to the page's topic has no further loss or the form accepts it. The
/// caller must not hold a client.
pub(super) async fn ask(cx: &Cx, change: TopicChange<'_>) -> Result<Option<View>, Problem> {
    let topic = cx.name()?;
    let mut losses: Vec<String> = find(cx, topic, change).await?.iter().map(Loss::to_string).collect();
    losses.sort();
    losses.dedup();
    let accepted = fingerprint(&losses);
    if losses.is_empty() || cx.form.text(ACCEPT) == accepted {
        return Ok(None);
    }
    let (button, back) = match change {
        TopicChange::Delete => ("Delete topic", "/topic/settings"),
        TopicChange::DeleteRecords => ("Empty topic", "/topic/settings"),
        TopicChange::AddPartitions => ("Add partitions", "/topic/partitions"),
        TopicChange::Configs(_) => ("Save changes", "/topic/settings"),
    };
    let body = html! {
        form.card.body.stack.narrow method="post" {
            (nonce(cx))
            @for (name, value) in cx.form.with_prefix("") {
                @if name != NONCE && name != ACCEPT { (hidden(name, value)) }
            }
            p { "This change can lose data, because:" }
            ul #losses { @for loss in &losses { li { (escape(loss)) } } }
            label.check { input type="checkbox" name=(ACCEPT) value=(accepted) required; "Accept the data loss" }
            div.actions { button.danger { (button) } a.button href=(named(back, topic)) { "Cancel" } }
        }
    };
    let problem = Problem::new(StatusCode::CONFLICT, "Nothing was changed yet", "Accept the loss below, or cancel.");
    Ok(Some(View::of_topic(topic, body).with_problem(problem)))
}

async fn find(cx: &Cx, topic: &str, change: TopicChange<'_>) -> Result<Vec<Loss>, Problem> {
    let mut losses = losses::of_topic(cx.client().await?.driver(), topic, change).await;
    // The user may lack the rights to see the registry's group.
    if cx.registry_topic() == Some(topic) && !matches!(change, TopicChange::Configs(_)) {
        losses.push(Loss::State { topic: topic.to_owned(), owner: Owner::Registry });
    }
    if matches!(change, TopicChange::Delete) {
        let names = standalone_connectors(cx, topic).await.unwrap_or_default();
        losses
            .extend(names.iter().map(|name| Loss::Use { topic: topic.to_owned(), user: format!("connector {name}") }));
    }
    Ok(losses)
}

/// Returns the connectors that have used a topic (KIP-558). A standalone worker stores them in no topic.
async fn standalone_connectors(cx: &Cx, topic: &str) -> Result<Vec<String>, Problem> {
    let mut names = Vec::new();
    if let Some(worker) = &cx.console.worker
        && worker.is_distributed != Some(true)
        && cx.may(AclOperation::Alter).await?
    {
        let connectors = worker.call(cx.requester(), "GET", "/connectors", None).await?;
        for name in items(&connectors).iter().map(text) {
            let path = format!("/connectors/{}/topics", encoded(name));
            let used = worker.call(cx.requester(), "GET", &path, None).await.unwrap_or_default();
            if items(&used[name]["topics"]).iter().any(|it| it == topic) {
                names.push(name.to_owned());
            }
        }
    }
    Ok(names)
}
