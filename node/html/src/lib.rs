//! The page frame, stylesheet and text escaping that the web console and the failure report share.
//!
//! `maud` escapes every value that a template inserts. This crate is the only one that may bypass the escaping, and it
//! does so only for `&'static str`, so data that arrives at run time is always text.

use maud::{DOCTYPE, Html, html};
pub use tidelog_text::escape;

/// The base styles: colour variables for the light and dark themes, fonts, tables, badges, buttons and inputs.
pub const STYLESHEET: &str = include_str!("base.css");

/// Like [`escape`], but keeps line feeds and tabs, for text that is shown in a `pre` element.
pub fn escape_block(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for piece in text.split_inclusive(['\n', '\t']) {
        let content = piece.trim_end_matches(['\n', '\t']);
        escaped.push_str(&escape(content));
        escaped.push_str(&piece[content.len()..]);
    }
    escaped
}

/// A stylesheet or a script.
#[derive(Clone, Copy, Debug)]
pub enum Asset<'a> {
    /// The URL of a file.
    Link(&'a str),
    /// Source text, which is written verbatim into an element of its own. It must not contain that element's end tag.
    Inline(&'static str),
}

/// The frame of an HTML document.
#[derive(Clone, Debug)]
#[must_use]
pub struct Page<'a> {
    title: &'a str,
    policy: Option<&'a str>,
    icon: Option<&'a str>,
    styles: Vec<Asset<'a>>,
    scripts: Vec<Asset<'a>>,
}

impl<'a> Page<'a> {
    /// Creates a frame without styles or scripts.
    pub fn new(title: &'a str) -> Self {
        Self { title, policy: None, icon: None, styles: Vec::new(), scripts: Vec::new() }
    }

    /// Sets a Content Security Policy in a `meta` element, for a page that is opened from a file.
    pub fn content_security_policy(self, policy: &'a str) -> Self {
        Self { policy: Some(policy), ..self }
    }

    /// Sets the URL of the page's icon.
    pub fn icon(self, url: &'a str) -> Self {
        Self { icon: Some(url), ..self }
    }

    /// Adds a stylesheet.
    pub fn style(mut self, style: Asset<'a>) -> Self {
        self.styles.push(style);
        self
    }

    /// Adds a module script. The browser runs it after it has parsed the document.
    pub fn script(mut self, script: Asset<'a>) -> Self {
        self.scripts.push(script);
        self
    }

    /// Returns the document, with `body` as the content of its `body` element.
    pub fn render(&self, body: Html) -> String {
        let document = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    @if let Some(policy) = self.policy { meta http-equiv="Content-Security-Policy" content=(policy); }
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    title { (escape(self.title)) }
                    @if let Some(url) = self.icon { link rel="icon" href=(url); }
                    @for style in &self.styles {
                        @match style {
                            Asset::Link(url) => { link rel="stylesheet" href=(url); }
                            Asset::Inline(source) => { style { (Html::from_already_escaped_const(source)) } }
                        }
                    }
                    @for script in &self.scripts {
                        @match script {
                            Asset::Link(url) => { script type="module" src=(url) {} }
                            Asset::Inline(source) => { script type="module" { (Html::from_already_escaped_const(source)) } }
                        }
                    }
                }
                body { (body) }
            }
        };
        document.into_string()
    }
}
