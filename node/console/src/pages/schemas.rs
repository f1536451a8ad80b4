//! The subjects of the schema registry, their versions, and the differences between two versions.

use maud::{Html, html};
use serde_json::Value as Json;
use tidelog_html::{escape, escape_block};
use tidelog_schemas::client::{Query, encoded};
use tidelog_schemas::wire::SchemaId;
use tidelog_schemas::{Guid, Policy, SchemaType, can_read};

use crate::context::Cx;
use crate::params::{Params, named, url};
use crate::problem::Problem;
use crate::records::decode::indent;
use crate::schemas::{Schemas, title};
use crate::view::diff::diff;
use crate::view::form::{Confirmation, hidden, select};
use crate::view::format::or_dash;
use crate::view::json::highlight;
use crate::view::layout::View;
use crate::view::listing::{Listing, filter, filter_form, is_sorted_by};
use crate::view::widgets::{card, link, stat, warning};

const LINES_MAX: usize = 3_000;
/// The newest versions that the page offers. The URL can name any other.
const VERSIONS_MAX: usize = 500;
const FORMAT: &str = "Format";
const LATEST_VERSION: &str = "#Latest version";
const ID: &str = "#Id";
pub(super) const ALL_VERSIONS: &str = "all";

pub(super) fn registry(cx: &Cx) -> Result<&Schemas, Problem> {
    let message = "This node has no schema registry. Start it with --schema-registry, or pass the address of a \
                   registry with --schema-registry-url.";
    cx.console.schemas.as_deref().ok_or_else(|| Problem::not_found(message))
}

/// Returns the URL of the version that has an id, preferably in `subject`.
pub(super) fn url_of_id(subject: &str, id: SchemaId) -> String {
    url("/schema", &[("name", subject), ("id", &id.to_string())])
}

pub(super) fn version_path(subject: &str, version: impl std::fmt::Display) -> String {
    format!("/subjects/{}/versions/{version}", encoded(subject))
}

fn type_of(version: &Json) -> Option<SchemaType> {
    SchemaType::from_name(version["schemaType"].as_str().unwrap_or("AVRO"))
}

pub(super) fn readable_text(version: &Json) -> String {
    let text = version["schema"].as_str().unwrap_or_default();
    if matches!(type_of(version), Some(SchemaType::Avro | SchemaType::Json)) { indent(text) } else { text.to_owned() }
}

fn deletion_form(cx: &Cx, subject: &str, version: i64) -> Html {
    let version = version.to_string();
    let one = format!("Version {version}");
    let scopes = [(version.as_str(), one.as_str()), (ALL_VERSIONS, "All versions")];
    let form = Confirmation {
        title: "Delete schema",
        operation: "delete",
        label: "Name to confirm",
        name: subject,
        consequence: "This is a soft deletion: records that use the schema still decode.",
        // The page's own URL may name another subject with the same id.
        action: Some(url("/schema", &[("name", subject), ("version", &version)])),
    };
    form.render(cx, html! { div.row.short { (select(&cx.form, "Versions to delete", "versions", &scopes)) } })
}

/// A subject, and its latest version once that has been read.
#[derive(Default)]
struct Row<'a> {
    subject: &'a str,
    format: Option<String>,
    version: Option<i64>,
    id: Option<i64>,
}

/// Reads the latest versions, and leaves out the subjects that were deleted meanwhile.
async fn read_latest<'a>(registry: &Schemas, rows: Vec<Row<'a>>) -> Result<Vec<Row<'a>>, Problem> {
    let mut read = Vec::new();
    for Row { subject, .. } in rows {
        match registry.read(version_path(subject, "latest")).await {
            Ok(latest) => {
                let format = type_of(&latest).map(|it| title(it).to_owned());
                read.push(Row { subject, format, version: latest["version"].as_i64(), id: latest["id"].as_i64() });
            }
            Err(problem) if problem.status.is_client_error() => {}
            Err(problem) => return Err(problem),
        }
    }
    Ok(read)
}

pub(crate) async fn list(cx: &Cx) -> Result<View, Problem> {
    let registry = registry(cx)?;
    let listed = registry.read("/subjects".to_owned()).await?;
    let mut subjects: Vec<&str> = listed.as_array().into_iter().flatten().filter_map(Json::as_str).collect();
    filter(&cx.query, &mut subjects, |subject| subject);
    subjects.sort_unstable();
    let mut all: Vec<Row<'_>> = subjects.into_iter().map(|subject| Row { subject, ..Row::default() }).collect();
    let needs_all = is_sorted_by(&cx.query, &[FORMAT, LATEST_VERSION, ID]);
    if needs_all {
        all = read_latest(registry, all).await?;
    }
    let mut table = Listing::new(&cx.query, all)
        .text("Subject", |it| it.subject)
        .column(FORMAT, |it| it.format.clone())
        .column(LATEST_VERSION, |it| it.version)
        .column(ID, |it| it.id)
        .page()?;
    if !needs_all {
        table.rows = read_latest(registry, std::mem::take(&mut table.rows)).await?;
    }
    let rows = table.render("No subjects found.", |it| {
        html! {
            tr {
                td { (link("/schema", it.subject)) }
                td.nowrap { (or_dash(it.format.as_deref())) }
                td.number { (or_dash(it.version)) }
                td.number { (or_dash(it.id)) }
            }
        }
    });
    let body = html! { (filter_form(&cx.query, "Subject")) div.card { (rows) } };
    Ok(View::new("Schemas", body).with_actions(html! { a.button.primary href="/schemas/new" { "Register schema" } }))
}

/// Returns the subject and the version that the parameters `name`, and `version` or `id`, select.
async fn selection(registry: &Schemas, query: &Params) -> Result<(String, Option<i64>), Problem> {
    let name = query.required("name")?;
    let (id, scope) = match Guid::parse(query.text("id")) {
        _ if !query.has("id") => return Ok((name.to_owned(), query.number("version")?)),
        Some(guid) => {
            let ids = registry.read(format!("/schemas/guids/{guid}/ids")).await?;
            (ids[0]["id"].as_i64().unwrap_or(0), format!(":{}:", ids[0]["context"].as_str().unwrap_or(".")))
        }
        None => (query.required_number("id")?, name.to_owned()),
    };
    let holders = registry.read(format!("/schemas/ids/{id}/versions?deleted=true&subject={}", encoded(&scope))).await?;
    let holder = holders.as_array().into_iter().flatten().rfind(|it| it["subject"] == name).unwrap_or(&holders[0]);
    let subject =
        holder["subject"].as_str().ok_or_else(|| Problem::not_found(format!("No subject has schema {id}.")))?;
    Ok((subject.to_owned(), holder["version"].as_i64()))
}

pub(crate) async fn show(cx: &Cx) -> Result<View, Problem> {
    let registry = registry(cx)?;
    let (subject, wanted) = selection(registry, &cx.query).await?;
    let path = wanted.map_or_else(|| "latest".to_owned(), |number| format!("{number}?deleted=true"));
    let version = registry.read(version_path(&subject, path)).await?;
    let number = version["version"].as_i64().unwrap_or(0);
    let live = match registry.read(format!("/subjects/{}/versions", encoded(&subject))).await {
        Ok(listed) => listed.as_array().into_iter().flatten().filter_map(Json::as_i64).collect(),
        // All versions are deleted.
        Err(problem) if problem.status.is_client_error() => Vec::new(),
        Err(problem) => return Err(problem),
    };
    let config = registry.read(format!("/config/{}?defaultToGlobal=true", encoded(&subject))).await.unwrap_or_default();
    let other = cx.query.number("compare")?.or_else(|| live.iter().copied().rfind(|it| *it < number));
    let comparison = match other.filter(|other| *other != number) {
        Some(other) => compare(registry, &subject, &version, other, &config).await?,
        None => Html::default(),
    };
    let body = html! {
        @if !live.contains(&number) { (warning("This version is soft-deleted. Records that use it still decode.")) }
        dl.stats {
            (stat("Version", number))
            (stat("Id", or_dash(version["id"].as_i64().map(|it| it.to_string()))))
            (stat("Format", or_dash(type_of(&version).map(|it| title(it).to_owned()))))
            (stat("Compatibility", or_dash(config["compatibilityLevel"].as_str().map(|it| escape(it).into_owned()))))
        }
        (chooser(&subject, &live, number, other))
        (comparison)
        (card("Schema", text(&version)))
        (references(&cx.query, &version)?)
        @if cx.can_write() && live.contains(&number) { (deletion_form(cx, &subject, number)) }
    };
    let actions = html! { @if !live.is_empty() { a.button href=(named("/schemas/new", &subject)) { "New version" } } };
    Ok(View::new(&subject, body).with_actions(actions))
}

fn chooser(subject: &str, live: &[i64], current: i64, other: Option<i64>) -> Html {
    let mut numbers: Vec<i64> = live.iter().rev().take(VERSIONS_MAX).copied().chain([current]).chain(other).collect();
    numbers.sort_unstable_by(|a, b| b.cmp(a));
    numbers.dedup();
    let numbers: Vec<String> = numbers.iter().map(i64::to_string).collect();
    let versions: Vec<(&str, &str)> = numbers.iter().map(|it| (it.as_str(), it.as_str())).collect();
    let others = [&[("", "The one before")], &versions[..]].concat();
    let previous = live.iter().copied().rfind(|it| *it < current);
    let compared = other.filter(|it| Some(*it) != previous).map(|it| it.to_string()).unwrap_or_default();
    let values = Params::default().with("version", &current.to_string()).with("compare", &compared);
    html! {
        @if versions.len() > 1 {
            form.toolbar {
                (hidden("name", subject))
                (select(&values, "Version", "version", &versions))
                (select(&values, "Compare with", "compare", &others))
                button.primary { "Show" }
            }
        }
    }
}

async fn compare(registry: &Schemas, subject: &str, new: &Json, other: i64, config: &Json) -> Result<Html, Problem> {
    let old = registry.read(version_path(subject, format_args!("{other}?deleted=true"))).await?;
    let number = new["version"].as_i64().unwrap_or(0);
    let query = |version: i64| Query::Referenced { subject: subject.to_owned(), version: version as i32 };
    let policy = if config["compatibilityPolicy"] == "LENIENT" { Policy::Lenient } else { Policy::Strict };
    let verdicts = match (registry.get(&query(number)).await, registry.get(&query(other)).await) {
        (Ok(new), Ok(old)) => html! {
            @for (reader, writer, differences) in [
                (number, other, can_read(&new.schema, &old.schema, policy)),
                (other, number, can_read(&old.schema, &new.schema, policy)),
            ] {
                div.verdict {
                    @if differences.is_empty() {
                        span.badge.state.ok { "compatible" }
                    } @else {
                        span.badge.state.warn { "incompatible" }
                    }
                    " Version " (reader) @if differences.is_empty() { " reads" } @else { " does not read" }
                    " all data of version " (writer) "."
                    @for difference in differences { p.muted { (escape(&difference.to_string())) } }
                }
            }
        },
        (Err(problem), _) | (_, Err(problem)) => warning(&problem.message),
    };
    let content = html! {
        div.record.body.stack { (verdicts) (diff(&readable_text(&old), &readable_text(new), LINES_MAX)) }
    };
    Ok(card(&format!("Differences from version {other}"), content))
}

fn text(version: &Json) -> Html {
    let whole = readable_text(version);
    let end = whole.match_indices('\n').nth(LINES_MAX).map_or(whole.len(), |(at, _)| at);
    let shown = escape_block(&whole[..end]);
    html! {
        div.record.body.stack {
            pre #schema tabindex="0" {
                code { @if type_of(version) == Some(SchemaType::Protobuf) { (shown) } @else { (highlight(&shown)) } }
            }
            @if end < whole.len() {
                p.muted { "These are the first lines. " code { "tidelog schema get" } " prints all." }
            }
        }
    }
}

fn references(query: &Params, version: &Json) -> Result<Html, Problem> {
    let all: Vec<&Json> = version["references"].as_array().into_iter().flatten().collect();
    let table = Listing::named("references", query, all)
        .text("Name", |it| it["name"].as_str().unwrap_or_default())
        .text("Subject", |it| it["subject"].as_str().unwrap_or_default())
        .column("#Version", |it| it["version"].as_i64())
        .whole()?;
    let rows = table.render("", |reference| {
        let subject = reference["subject"].as_str().unwrap_or_default();
        let number = reference["version"].as_i64().unwrap_or(0).to_string();
        html! {
            tr {
                td.mono.name { (escape(reference["name"].as_str().unwrap_or_default())) }
                td { a.name href=(url("/schema", &[("name", subject), ("version", &number)])) { (escape(subject)) } }
                td.number { (number) }
            }
        }
    });
    Ok(html! { @if !table.rows.is_empty() { (card("References", rows)) } })
}
