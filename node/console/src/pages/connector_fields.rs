//! Makes form fields from the definitions in a worker's validation report, by group and importance.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Html, html};
use serde_json::{Value as Json, json};
use tidelog_html::escape;

use super::connectors::{items, short, text};
use crate::view::widgets::card;

/// The settings of a connector.
pub(super) type Config = BTreeMap<String, String>;

struct Field<'a> {
    name: &'a str,
    definition: &'a Json,
    value: Option<&'a str>,
    allowed: Vec<&'a str>,
    errors: &'a [Json],
}

pub(super) fn fields(config: &Config, report: &Json, shows_errors: bool) -> Html {
    let unknown = |name| json!({ "definition": { "name": name, "group": "Other settings" } });
    let (own, mut seen) = (config.keys().map(unknown).collect::<Vec<_>>(), BTreeSet::from(["", "connector.class"]));
    let mut groups: Vec<(&str, Vec<Field<'_>>)> = vec![("Common", Vec::new()), ("Connector", Vec::new())];
    for entry in items(&report["configs"]).iter().chain(&own).filter(|it| seen.insert(text(&it["definition"]["name"])))
    {
        let (definition, name) = (&entry["definition"], text(&entry["definition"]["name"]));
        let allowed = match text(&definition["type"]) {
            "BOOLEAN" => vec!["true", "false"],
            "LIST" => Vec::new(),
            _ => items(&entry["value"]["recommended_values"]).iter().map(text).collect(),
        };
        let errors = if shows_errors { items(&entry["value"]["errors"]) } else { &[] };
        let field = Field { name, definition, value: config.get(name).map(String::as_str), allowed, errors };
        let title = definition["group"].as_str().unwrap_or("Connector");
        match groups.iter_mut().find(|group| group.0 == title) {
            Some((_, fields)) => fields.push(field),
            None => groups.push((title, vec![field])),
        }
    }
    html! { @for (title, fields) in groups { @if !fields.is_empty() { (group(title, fields)) } } }
}

fn group(title: &str, mut fields: Vec<Field<'_>>) -> Html {
    fields.sort_by_key(|it| (!it.is_required(), it.definition["importance"] == "LOW"));
    let (main, others): (Vec<_>, Vec<_>) = fields.iter().partition(|field| field.is_prominent());
    let render = |fields: &[&Field<'_>]| html! { @for field in fields { (field.render()) } };
    if main.is_empty() {
        return html! { details.card { summary { (escape(title)) } (render(&others)) } };
    }
    let more = html! { details { summary { "More settings (" (others.len()) ")" } (render(&others)) } };
    card(title, html! { (render(&main)) @if !others.is_empty() { (more) } })
}

impl Field<'_> {
    fn is_required(&self) -> bool {
        self.definition["required"] == true
    }

    fn is_prominent(&self) -> bool {
        // A converter's options are important only to that converter, which the worker usually chooses.
        let is_important = self.definition["importance"] == "HIGH" && !self.name.contains(".converter.");
        self.is_required() || is_important || self.value.is_some() || !self.errors.is_empty()
    }

    fn render(&self) -> Html {
        let id = format!("set.{}", self.name);
        html! {
            div.setting.invalid[!self.errors.is_empty()] {
                div {
                    label.mono for=(id) { (escape(self.name)) }
                    @if self.is_required() { " " span.badge.info { "required" } }
                    p.muted { (tidelog_html::escape_block(text(&self.definition["documentation"]))) }
                }
                div {
                    div.control { (self.control(&id)) }
                    @for error in self.errors { p.error { (escape(text(error))) } }
                }
            }
        }
    }

    fn control(&self, id: &str) -> Html {
        let (value, default) = (self.value.unwrap_or_default(), text(&self.definition["default_value"]));
        let label = |value| escape(if self.definition["type"] == "CLASS" { short(value) } else { value });
        let unlisted = Some(value).filter(|value| !value.is_empty() && !self.allowed.contains(value));
        html! {
            @if value.contains(['\n', '\r']) {
                textarea #(id) name=(id) rows="4" { "\n" (value) }
            } @else if self.definition["type"] == "PASSWORD" {
                input #(id) name=(id) value=(value) type="password" autocomplete="new-password";
            } @else if self.allowed.is_empty() {
                input #(id) name=(id) value=(value) placeholder=(default) spellcheck="false";
            } @else {
                select #(id) name=(id) {
                    option value="" { "Not set" @if !default.is_empty() { " (" (label(default)) ")" } }
                    @for option in self.allowed.iter().copied().chain(unlisted) {
                        option value=(option) selected[option == value] { (label(option)) }
                    }
                }
            }
        }
    }
}
