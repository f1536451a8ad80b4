//! Form controls. Each shows the value that `values` has for its name, so a rejected form keeps the user's input.

use maud::{Markup, html};
use tidelog_html::escape;

use super::widgets::card;
use crate::params::Params;

fn field(label: &str, name: &str, control: Markup) -> Markup {
    html! { div.field data-field=(name) { label for=(name) { (label) } (control) } }
}

pub(crate) fn input(values: &Params, label: &str, name: &str, placeholder: &str) -> Markup {
    let value = values.text(name);
    field(label, name, html! { input #(name) name=(name) value=(value) placeholder=(placeholder) spellcheck="false"; })
}

pub(crate) fn textarea(values: &Params, label: &str, name: &str, rows: u8, placeholder: &str) -> Markup {
    // The HTML parser drops a line feed at the start, so this adds one to protect that of the value.
    let control = html! {
        textarea #(name) name=(name) rows=(rows) placeholder=(placeholder) spellcheck="false" {
            "\n" (values.text(name))
        }
    };
    field(label, name, control)
}

/// `options` holds values and their labels.
pub(crate) fn select(values: &Params, label: &str, name: &str, options: &[(&str, &str)]) -> Markup {
    let control = html! {
        select #(name) name=(name) {
            @for (value, text) in options { option value=(value) selected[values.text(name) == *value] { (text) } }
        }
    };
    field(label, name, control)
}

pub(crate) fn checkbox(values: &Params, label: &str, name: &str) -> Markup {
    html! { label.check { input type="checkbox" name=(name) checked[values.has(name)]; (label) } }
}

pub(crate) fn hidden(name: &str, value: &str) -> Markup {
    html! { input type="hidden" name=(name) value=(value); }
}

/// A form that deletes the page's subject once the user has typed its name. `id` identifies a topic.
pub(crate) fn deletion(kind: &str, name: &str, id: &str, consequence: &str) -> Markup {
    let title = format!("Delete {kind}");
    let form = html! {
        form.body.stack method="post" {
            p.muted { (consequence) " To confirm, type " code { (escape(name)) } "." }
            (hidden("id", id))
            div.row {
                input name="confirm" aria-label="Name to confirm" autocomplete="off" required;
                button.danger name="do" value="delete" { (title) }
            }
        }
    };
    card(&title, form)
}
