//! The SCRAM users, ACLs and quotas. These pages change nothing, and name the commands that do.

pub(crate) mod acls;
pub(crate) mod quotas;
pub(crate) mod users;

use maud::{Html, html};

use crate::problem::Problem;
use crate::view::layout::View;

const USERS: &str = "/security";
const USER: &str = "/security/user";
const ACLS: &str = "/security/acls";
const QUOTAS: &str = "/security/quotas";
const TABS: [(&str, &str); 3] = [(USERS, "Users"), (ACLS, "ACLs"), (QUOTAS, "Quotas")];

/// Shows one of the tabs. They stay on a page that fails, because they need different rights.
fn tab(title: &str, body: Result<Html, Problem>) -> View {
    let tabs = html! {
        nav.tabs aria-label="Security" {
            @for (path, name) in TABS { a href=(path) aria-current=[(name == title).then_some("true")] { (name) } }
        }
    };
    let view = match body {
        Ok(body) => View::new(title, body),
        Err(problem) => View::new(title, Html::default()).with_problem(problem),
    };
    view.with_tabs(tabs)
}
