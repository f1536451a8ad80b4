//! Form controls. Each shows the value that `values` has for its name, so a rejected form keeps the user's input.

use maud::{Html, html};
use tidelog_html::escape;

use super::widgets::card;
use crate::context::Cx;
use crate::params::Params;

pub(crate) const NONCE: &str = "nonce";

fn field(label: &str, name: &str, control: Html) -> Html {
    html! { div.field data-field=(name) { label for=(name) { (label) } (control) } }
}

pub(crate) fn input(values: &Params, label: &str, name: &str, placeholder: &str) -> Html {
    let value = values.text(name);
    field(label, name, html! { input #(name) name=(name) value=(value) placeholder=(placeholder) spellcheck="false"; })
}

pub(crate) fn textarea(values: &Params, label: &str, name: &str, rows: u8, placeholder: &str) -> Html {
    // The HTML parser drops a line feed at the start, so this adds one to protect that of the value.
    let control = html! {
        textarea #(name) name=(name) rows=(rows) placeholder=(placeholder) spellcheck="false" {
            "\n" (values.text(name))
        }
    };
    field(label, name, control)
}

/// `options` holds values and their labels.
pub(crate) fn select(values: &Params, label: &str, name: &str, options: &[(&str, &str)]) -> Html {
    let control = html! {
        select #(name) name=(name) {
            @for (value, text) in options { option value=(value) selected[values.text(name) == *value] { (text) } }
        }
    };
    field(label, name, control)
}

pub(crate) fn checkbox(values: &Params, label: &str, name: &str) -> Html {
    html! { label.check { input type="checkbox" name=(name) checked[values.has(name)]; (label) } }
}

pub(crate) fn hidden(name: &str, value: &str) -> Html {
    html! { input type="hidden" name=(name) value=(value); }
}

/// Every form that is posted needs this field, so that a second click does not repeat it.
pub(crate) fn nonce(cx: &Cx) -> Html {
    hidden(NONCE, &cx.nonce)
}

/// A form that destroys something once the user has typed its name.
pub(crate) struct Confirmation<'a> {
    /// The heading, and the text of the button.
    pub(crate) title: &'a str,
    /// The value of the field `do`.
    pub(crate) operation: &'a str,
    /// The label of the field for the name.
    pub(crate) label: &'a str,
    pub(crate) name: &'a str,
    pub(crate) consequence: &'a str,
    /// The URL to post to, in place of the page's.
    pub(crate) action: Option<String>,
}

impl Confirmation<'_> {
    pub(crate) fn render(&self, cx: &Cx, fields: Html) -> Html {
        let form = html! {
            form.body.stack method="post" action=[self.action.as_deref()] {
                p.muted { (self.consequence) " To confirm, type " code { (escape(self.name)) } "." }
                (nonce(cx))
                (fields)
                div.row {
                    input name="confirm" aria-label=(self.label) autocomplete="off" required;
                    button.danger name="do" value=(self.operation) { (self.title) }
                }
            }
        };
        card(self.title, form)
    }
}

/// A form that deletes the page's subject once the user has typed its name.
pub(crate) fn deletion(cx: &Cx, kind: &str, name: &str, consequence: &str) -> Html {
    let title = &format!("Delete {kind}");
    let form = Confirmation { title, operation: "delete", label: "Name to confirm", name, consequence, action: None };
    form.render(cx, Html::default())
}
