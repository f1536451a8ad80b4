//! The configs of a topic, and the form that changes them.

use maud::{Html, html};
use tidelog_broker::controller::configs::{Support, definition};
use tidelog_client::call::{self, TopicConfigs};
use tidelog_client::{ConfigEntry, Operation};
use tidelog_html::escape;

use super::topic_deletion::{self, force_box, require_no_owner};
use crate::context::Cx;
use crate::problem::Problem;
use crate::view::form::hidden;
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
    let owner = topic_deletion::owner(cx, &mut client, name).await;
    let body = html! {
        (optional_warning(owner.map(topic_deletion::describe).as_deref()))
        form.card method="post" {
            (hidden("id", &topic.id.to_string()))
            @for entry in main { (setting(cx, entry, overrides.contains(&entry.name))) }
            details {
                summary { "Settings that exist only for compatibility" }
                @for entry in others { (setting(cx, entry, false)) }
            }
            @if cx.can_write() {
                div.footer.sticky {
                    span.muted { "Empty fields use the default." }
                    @if cx.form.get(&format!("new.{POLICY}")).is_some() { (force_box(owner)) }
                    button.primary { "Save changes" }
                }
            }
        }
        @if cx.can_write() { (topic_deletion::forms(&topic, owner, !policy.contains("delete"))) }
    };
    Ok(View::of_topic(name, body))
}

fn setting(cx: &Cx, ConfigEntry { name, value, .. }: &ConfigEntry, is_overridden: bool) -> Html {
    let (value, new, old) = (value.as_deref().unwrap_or_default(), format!("new.{name}"), format!("old.{name}"));
    let (own, default) = if is_overridden { (value, "") } else { ("", value) };
    html! {
        div.setting {
            div {
                label.mono for=(new) { (escape(name)) }
                @if is_overridden { " " span.badge.info { "set on this topic" } }
                p.muted { (definition(name).map_or("", |it| it.doc)) }
            }
            div.control {
                (hidden(&old, cx.form.get(&old).unwrap_or(own)))
                input #(new) name=(new) value=(cx.form.get(&new).unwrap_or(own)) placeholder=(default)
                    readonly[!cx.can_write()];
                span.muted.unit { (with_unit(name, value).unwrap_or_default()) }
            }
        }
    }
}

pub(crate) async fn submit(cx: &Cx) -> Result<Reply, Problem> {
    let (name, mut client) = (cx.name()?, cx.client().await?);
    let topic = client.topic(name, cx.form.required("id")?).await?;
    match cx.form.text("do") {
        "delete" => return topic_deletion::delete(cx, &mut client, &topic).await,
        "empty" => return topic_deletion::empty(cx, &mut client, &topic).await,
        _ => {}
    }
    // Only the edited fields are sent, so that the form does not undo a change that was made since it was loaded.
    let edited = cx.form.with_prefix("new.").filter(|(config, value)| *value != cx.form.text(&format!("old.{config}")));
    let own = |value: &str| Some(value.trim().to_owned()).filter(|value| !value.is_empty());
    let configs: Vec<_> = edited.map(|(config, value)| (config.to_owned(), own(value))).collect();
    // Retention would empty the topic.
    if configs.iter().any(|(config, value)| config == POLICY && value.as_deref() != Some("compact")) {
        require_no_owner(cx, &mut client, name).await?;
    }
    if !configs.is_empty() {
        client.write(Operation::AlterTopic { name: name.to_owned(), configs }).await?;
    }
    Ok(Reply::done("saved", "/topic/settings", name))
}
