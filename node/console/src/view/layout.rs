//! The frame around every page: navigation, heading and notices.

use maud::{Html, html};
use tidelog_html::{Asset, Page, escape, escape_block};
use tidelog_service::http::{Response, StatusCode};

use crate::context::Cx;
use crate::params::{named, url};
use crate::problem::Problem;

/// The path, title and icon of each section. The pages about one item have the section's path in the singular.
const SECTIONS: [(&str, &str, &str); 8] = [
    ("/", "Cluster", "M3 3h14v6H3zM3 11h14v6H3zM6 6h1M6 14h1"),
    ("/topics", "Topics", "M10 3l8 4-8 4-8-4zM2 10.5l8 4 8-4M2 14l8 4 8-4"),
    ("/groups", "Groups", "M7 3a3 3 0 100 6 3 3 0 000-6M2 17a5 5 0 0110 0M13 3a3 3 0 010 6M14 12q4 1 4 5"),
    ("/transactions", "Transactions", "M3 6h14l-3-3M17 14H3l3 3M17 6l-3 3M3 14l3-3"),
    ("/schemas", "Schemas", "M7 3q-3 0-2 4 0 3-2 3 2 0 2 3-1 4 2 4M13 3q3 0 2 4 0 3 2 3-2 0-2 3 1 4-2 4"),
    ("/sql", "SQL", "M2 4h16v12H2zM5 8l3 2-3 2M10 13h4"),
    ("/connectors", "Connectors", "M7 2v4M13 2v4M4 6h12v3a6 5 0 01-12 0zM10 14v4"),
    ("/security", "Security", "M4 9h12v8H4zM7 9V6a3 3 0 016 0v3M10 12v2"),
];
const TOPIC_TABS: [(&str, &str); 5] = [
    ("/topic", "Messages"),
    ("/topic/partitions", "Partitions"),
    ("/topic/groups", "Groups"),
    ("/topic/settings", "Settings"),
    ("/topic/produce", "Produce"),
];
/// The values of the `done` parameter. The texts are fixed, so that a link cannot put words on a page.
const NOTICES: [(&str, &str); 8] = [
    ("cancelled", "The partition is returning to its former brokers."),
    ("created", "Created."),
    ("saved", "The changes were saved."),
    ("deleted", "Deleted."),
    ("emptied", "The messages were deleted."),
    ("registered", "The schema is registered."),
    ("produced", "The message was written."),
    ("requested", "The worker has accepted the request."),
];

/// The result of a form.
#[derive(Clone)]
pub(crate) enum Reply {
    Page(View),
    Redirect(String),
}

impl Reply {
    /// Redirects to a page that confirms a change with one of the [`NOTICES`].
    pub(crate) fn done(notice: &str, path: &str, name: &str) -> Self {
        Self::Redirect(url(path, &[("name", name), ("done", notice)]))
    }
}

impl From<View> for Reply {
    fn from(view: View) -> Self {
        Self::Page(view)
    }
}

impl From<Problem> for Reply {
    fn from(problem: Problem) -> Self {
        Self::Page(View::of_problem(problem))
    }
}

/// The content of a page.
#[derive(Clone, Default)]
pub(crate) struct View {
    title: String,
    actions: Html,
    body: Html,
    has_topic_tabs: bool,
    /// The tabs of any other page.
    tabs: Html,
    problem: Option<Problem>,
}

impl View {
    pub(crate) fn new(title: &str, body: Html) -> Self {
        Self { title: title.to_owned(), body, ..Self::default() }
    }

    pub(crate) fn of_topic(name: &str, body: Html) -> Self {
        Self { has_topic_tabs: true, ..Self::new(name, body) }
    }

    pub(crate) fn of_problem(problem: Problem) -> Self {
        let is_unavailable = problem.status == StatusCode::SERVICE_UNAVAILABLE;
        let body = html! { @if is_unavailable { p { a href="/" { "Show the state of the cluster" } } } };
        Self::new(problem.title, body).with_problem(problem)
    }

    /// Adds buttons beside the heading. A read-only console omits them.
    pub(crate) fn with_actions(self, actions: Html) -> Self {
        Self { actions, ..self }
    }

    pub(crate) fn with_tabs(self, tabs: Html) -> Self {
        Self { tabs, ..self }
    }

    pub(crate) fn with_problem(self, problem: Problem) -> Self {
        Self { problem: Some(problem), ..self }
    }

    pub(crate) fn render(self, cx: &Cx, path: &str) -> Response {
        let section = SECTIONS.iter().rfind(|section| path.starts_with(section.0.trim_end_matches('s')));
        let (section_path, section_title, _) = *section.unwrap_or(&SECTIONS[0]);
        let body = html! {
            (sidebar(cx, section_path))
            main {
                div.heading {
                    div.title {
                        @if path != section_path { a.crumb href=(section_path) { (section_title) } }
                        h1 { (escape(&self.title)) }
                    }
                    @if cx.can_write() { div.actions { (self.actions) } }
                }
                @if self.has_topic_tabs { (topic_tabs(cx, path, &self.title)) }
                (self.tabs)
                p #stale .notice.warn role="status" hidden {}
                @if let Some(Problem { title, message, .. }) = &self.problem {
                    p #problem .notice.error role="alert" {
                        @if *title != self.title { strong { (title) ". " } }
                        (escape_block(message))
                    }
                } @else if let Some((_, text)) = NOTICES.iter().find(|notice| notice.0 == cx.query.text("done")) {
                    p #done .notice.ok role="status" { (text) }
                }
                (self.body)
            }
        };
        let title = format!("{} · tidelog", self.title);
        let page = Page::new(&title).icon("/assets/logo.svg").script(Asset::Link("/assets/console.js"));
        let page = page.style(Asset::Link("/assets/base.css")).style(Asset::Link("/assets/console.css"));
        let status = self.problem.map_or(StatusCode::OK, |problem| problem.status);
        Response::new(status).body("text/html; charset=utf-8", page.render(body))
    }
}

fn sidebar(cx: &Cx, current: &str) -> Html {
    html! {
        header.sidebar {
            a.brand href="/" { img src="/assets/logo.svg" alt="" width="28" height="28"; "tidelog" }
            nav aria-label="Sections" {
                @for (path, title, icon) in SECTIONS {
                    a href=(path) aria-current=[(path == current).then_some("true")] {
                        svg viewBox="0 0 20 20" aria-hidden="true" { path d=(icon) {} }
                        (title)
                    }
                }
            }
            div.version {
                @if let Some(user) = &cx.session.user { span #user .badge title="Kafka user" { (escape(user)) } " " }
                @if !cx.can_write() { span.badge.warn { "Read-only" } " " }
                "v" (env!("CARGO_PKG_VERSION"))
            }
        }
    }
}

fn topic_tabs(cx: &Cx, path: &str, name: &str) -> Html {
    let current = TOPIC_TABS.iter().rfind(|tab| path.starts_with(tab.0));
    html! {
        nav.tabs aria-label="Topic" {
            @for tab in TOPIC_TABS.iter().filter(|tab| cx.can_write() || tab.0 != "/topic/produce") {
                a href=(named(tab.0, name)) aria-current=[(Some(tab) == current).then_some("true")] { (tab.1) }
            }
        }
    }
}
