//! Maps paths to pages. A form is posted to the path of the page that shows it.

use tidelog_service::http::{Response, StatusCode};

use super::context::Cx;
use super::pages::security::{acls, quotas, users};
use super::pages::{
    broker, cluster, connector_form, connectors, export, group, groups, message, messages, moves, partitions, produce,
    reset, schema_changes, schemas, sql, topic_groups, topic_settings, topics, transactions,
};
use super::problem::Problem;
use super::view::layout::{Reply, View};

pub(super) fn is_download(path: &str) -> bool {
    matches!(path, "/topic/export" | "/topic/download")
}

pub(super) async fn get(cx: &Cx, path: &str) -> Response {
    let failed = |problem| View::of_problem(problem).render(cx, path);
    let (content_type, content) = match path {
        "/assets/base.css" => ("text/css; charset=utf-8", tidelog_html::STYLESHEET),
        "/assets/console.css" => ("text/css; charset=utf-8", include_str!("assets/console.css")),
        "/assets/console.js" => ("text/javascript; charset=utf-8", include_str!("assets/console.js")),
        "/assets/sql.js" => ("text/javascript; charset=utf-8", include_str!("assets/sql.js")),
        "/assets/logo.svg" => ("image/svg+xml", include_str!("assets/logo.svg")),
        "/topic/export" => return export::messages(cx).await.unwrap_or_else(failed),
        "/topic/download" => return export::part(cx).await.unwrap_or_else(failed),
        _ => return show(cx, path).await.map_or_else(failed, |view| view.render(cx, path)),
    };
    Response::new(StatusCode::OK).body(content_type, content)
}

async fn show(cx: &Cx, path: &str) -> Result<View, Problem> {
    match path {
        "/" => cluster::show(cx).await,
        "/broker" => broker::show(cx).await,
        "/topics" => topics::list(cx).await,
        "/topic" => messages::show(cx).await,
        "/topic/message" => message::show(cx).await,
        "/topic/partitions" => partitions::show(cx).await,
        "/topic/groups" => topic_groups::show(cx).await,
        "/topic/settings" => topic_settings::show(cx).await,
        "/groups" => groups::list(cx).await,
        "/group" => group::show(cx).await,
        "/transactions" => transactions::list(cx).await,
        "/schemas" => schemas::list(cx).await,
        "/schema" => schemas::show(cx).await,
        "/sql" => sql::show(cx).await,
        "/connectors" => connectors::list(cx).await,
        "/connector" => connectors::show(cx).await,
        "/security" => Ok(users::list(cx).await),
        "/security/user" => users::show(cx).await,
        "/security/acls" => Ok(acls::list(cx).await),
        "/security/quotas" => Ok(quotas::list(cx).await),
        "/topics/new" => topics::form(writable(cx)?),
        "/topic/produce" => produce::form(writable(cx)?),
        "/group/reset" => reset::form(writable(cx)?),
        "/schemas/new" => schema_changes::form(writable(cx)?).await,
        "/connectors/new" => connectors::choose_class(writable(cx)?).await,
        "/connector/edit" => connector_form::show(writable(cx)?).await,
        _ => Err(Problem::not_found("The console has no page at this address.")),
    }
}

async fn submit(cx: &Cx, path: &str) -> Result<Reply, Problem> {
    let cx = writable(cx)?;
    match path {
        "/" => moves::cancel(cx).await,
        "/topics/new" => topics::create(cx).await,
        "/topic/message" => message::resend(cx).await,
        "/topic/partitions" => partitions::add(cx).await,
        "/topic/settings" => topic_settings::submit(cx).await,
        "/topic/produce" => produce::submit(cx).await,
        "/group" => group::delete(cx).await,
        "/group/reset" => reset::submit(cx).await,
        "/schemas/new" => schema_changes::register(cx).await,
        "/schema" => schema_changes::delete(cx).await,
        "/sql" => sql::submit(cx).await,
        "/connector" => connectors::submit(cx).await,
        "/connector/edit" => connector_form::submit(cx).await,
        _ => Err(Problem::not_found("The console has no form at this address.")),
    }
}

fn writable(cx: &Cx) -> Result<&Cx, Problem> {
    let message = "This node was started with --console read-only.";
    cx.can_write().then_some(cx).ok_or_else(|| Problem::new(StatusCode::FORBIDDEN, "Read-only console", message))
}

/// Submits a form. If that fails, shows the form again with the error and the user's input.
pub(super) async fn post(cx: &Cx, path: &str) -> Reply {
    match submit(cx, path).await {
        Ok(reply) => reply,
        Err(problem) => match show(cx, path).await {
            Ok(view) => view.with_problem(problem).into(),
            Err(_) => problem.into(),
        },
    }
}

/// Responds to the script of the SQL editor, which shows the text of an error.
pub(super) fn run_sql(cx: &Cx) -> Response {
    writable(cx).and_then(sql::stream).unwrap_or_else(|problem| Response::text(problem.status, problem.message))
}

pub(super) fn finish(cx: &Cx, path: &str, reply: Reply) -> Response {
    match reply {
        Reply::Page(view) => view.render(cx, path),
        Reply::Redirect(url) => Response::new(StatusCode::SEE_OTHER).header("location", &url),
    }
}
