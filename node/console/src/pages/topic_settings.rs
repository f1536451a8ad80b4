//! The configs of a topic, and the form that changes them.

use maud::{Html, html};
use tidelog_broker::controller::configs::{Support, definition};
use tidelog_client::call::{self, TopicConfigs};
use tidelog_client::{ConfigEntry, Operation};
use tidelog_html::escape;
use tidelog_service::losses::TopicChange;
use tidelog_service::state_topics::{Owner, state_owner};

use super::{consent, topic_deletion};
use crate::context::Cx;
use crate::problem::Problem;
use crate::view::form::{hidden, nonce};
use crate::view::format::with_unit;
use crate::view::layout::{Reply, View};
use crate::view::widgets::optional_warning;

const POLICY: &str = "cleanup.policy";
/// The configs that are changed most often. They come right after those that the topic sets.
const COMMON: [&str; 5] = [POLICY, "max.message.bytes", "min.insync.replicas", "retention.bytes", "retention.ms"];

pub(crate) async fn show(cx: &Cx) -> Result<View, Problem> {
    let (name, mut client) = (cx.name()?, cx.client().await?);
    let topic = client.topic(name, cx.form.text("id")).await?;
    let TopicConfigs { mut entries, overrides, .. } = client.read(call::describe_topic_configs(name)).await?;
    entries.sort_by_key(|it| (!overrides.contains(&it.name), !COMMON.contains(&it.name.as_str()), it.name.clone()));
    let (main, others): (Vec<_>, Vec<_>) = entries.iter().partition(|entry| {
        overrides.contains(&entry.name) || definition(&entry.name).is_none_or(|it| it.standing == Support::Effective)
    });
    let policy = entries.iter().find(|it| it.name == POLICY).and_then(|it| it.value.as_deref()).unwrap_or("delete");
    let owner = if cx.registry_topic() == Some(name) {
        Some(Owner::Registry)
    } else {
        state_owner(client.driver(), name).await
    };
    let note = owner.map(|owner| format!("This topic holds the state of {owner}: {}.", owner.loss()));
    let body = html! {
        (optional_warning(note.as_deref()))
        form.card method="post" {
            (nonce(cx))
            (hidden("id", &topic.id.to_string()))
            @for entry in main { (setting(cx, entry, overrides.contains(&entry.name))) }
            details {
                summary { "Settings that exist only for compatibility" }
                @for entry in others { (setting(cx, entry, false)) }
            }
            @if cx.can_write() {
                div.footer.sticky {
                    span.muted { "Empty fields use the default." }
                    button.primary { "Save changes" }
                }
            }
        }
        @if cx.can_write() { (topic_deletion::forms(cx, &topic, owner.is_some(), !policy.contains("delete"))) }
    };
    Ok(View::of_topic(name, body))
}

fn setting(cx: &Cx, ConfigEntry { name, value, .. }: &ConfigEntry, is_overridden: bool) -> Html {
    let (value, new, old) = (value.as_deref().unwrap_or_default(), format!("new.{name}"), format!("old.{name}"));
    let (own, default) = if is_overridden { (value, "") } else { ("", value) };
    let typed = cx.form.get(&new).unwrap_or(own);
    html! {
        div.setting {
            div {
                label.mono for=(new) { (escape(name)) }
                @if is_overridden { " " span.badge.info { "set on this topic" } }
                p.muted { (definition(name).map_or("", |it| it.doc)) }
            }
            div.control {
                (hidden(&old, cx.form.get(&old).unwrap_or(own)))
                input #(new) name=(new) value=(typed) placeholder=(default) readonly[!cx.can_write()];
                span.muted.unit.derived {
                    (with_unit(name, if typed.is_empty() { default } else { typed }).unwrap_or_default())
                }
            }
        }
    }
}

pub(crate) async fn submit(cx: &Cx) -> Result<Reply, Problem> {
    let name = cx.name()?;
    let topic = cx.client().await?.topic(name, cx.form.required("id")?).await?;
    match cx.form.text("do") {
        "delete" => return topic_deletion::delete(cx, &topic).await,
        "empty" => return topic_deletion::empty(cx, &topic).await,
        _ => {}
    }
    // Only the edited fields are sent, so that the form does not undo a change that was made since it was loaded.
    let edited = cx.form.with_prefix("new.").filter(|(config, value)| *value != cx.form.text(&format!("old.{config}")));
    let own = |value: &str| Some(value.trim().to_owned()).filter(|value| !value.is_empty());
    let configs: Vec<_> = edited.map(|(config, value)| (config.to_owned(), own(value))).collect();
    if let Some(question) = consent::ask(cx, TopicChange::Configs(&configs)).await? {
        return Ok(question.into());
    }
    if !configs.is_empty() {
        cx.client().await?.write(Operation::AlterTopic { name: name.to_owned(), configs }).await?;
    }
    Ok(Reply::done("saved", "/topic/settings", name))
}
