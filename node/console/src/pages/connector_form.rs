//! Creates or edits a connector, with a field for each setting or as JSON.
//!
//! Both views submit the configuration that they were made from as `json`. The fields override it only where the user
//! has edited them, so a value that a field cannot hold survives, such as an empty string or a carriage return.

use maud::{Html, html};
use serde_json::{Value as Json, json};
use tidelog_html::escape;
use tidelog_rest::encoded;

use super::connector_fields::{Config, fields};
use super::connectors::{call, items, path, short, standalone_warning, text};
use crate::context::Cx;
use crate::problem::Problem;
use crate::view::form::{hidden, nonce};
use crate::view::layout::{Reply, View};
use crate::view::widgets::warning;

const CLASS: &str = "connector.class";

pub(crate) async fn show(cx: &Cx) -> Result<View, Problem> {
    // A submission that could not be validated has no definitions to make fields from.
    if let Some(json) = cx.form.get("json") {
        return Ok(json_view(cx, &submitted(cx).map_or_else(|_| json.to_owned(), |it| to_text(&it)), Html::default()));
    }
    let config = match cx.query.has("name") {
        true => to_config(&call(cx, "GET", &path(cx, "/config")?, None).await?)?,
        false => [(CLASS.to_owned(), cx.query.required("class")?.to_owned())].into(),
    };
    Ok(match validate(cx, &config).await {
        Ok(report) => field_view(cx, &config, &report, None),
        Err(problem) => json_view(cx, &to_text(&config), Html::default()).with_problem(problem),
    })
}

async fn validate(cx: &Cx, config: &Config) -> Result<Json, Problem> {
    let class = config.get(CLASS).ok_or_else(|| Problem::invalid("The setting connector.class is missing."))?;
    let (plugin, mut body) = (format!("/connector-plugins/{}/config/validate", encoded(class)), json!(config));
    if cx.query.has("name") {
        // The name tells the worker whose secrets the hidden values stand for.
        body["name"] = json!(cx.name()?);
    }
    call(cx, "PUT", &plugin, Some(&body)).await
}

fn to_text(config: &Config) -> String {
    tidelog_html::escape_block(&format!("{:#}", json!(config)))
}

/// Reads settings, or the body of `POST /connectors`, which has them under `config`.
fn to_config(json: &Json) -> Result<Config, Problem> {
    let settings = json["config"].as_object().or(json.as_object());
    let settings = settings.ok_or_else(|| Problem::invalid("The configuration must be a JSON object."))?;
    if let Some((outer, inner)) = json.get("name").zip(settings.get("name"))
        && outer != inner
    {
        return Err(Problem::invalid(format!("The connector is named both {outer} and {inner}. Remove one name.")));
    }
    let all = json.as_object().and_then(|outer| outer.get_key_value("name")).into_iter().chain(settings);
    let config = all.filter(|(_, value)| !value.is_null()).map(|(name, value)| match value {
        Json::String(value) => Ok((name.clone(), value.clone())),
        Json::Bool(_) | Json::Number(_) => Ok((name.clone(), value.to_string())),
        _ => Err(Problem::invalid(format!("The value of {name} must be a string, a number or a boolean."))),
    });
    config.collect()
}

fn submitted(cx: &Cx) -> Result<Config, Problem> {
    let json = serde_json::from_str(&tidelog_text::json::strict(cx.form.text("json")));
    let mut config = to_config(&json.map_err(|error| Problem::invalid(format!("Invalid JSON: {error}.")))?)?;
    let as_field = |value: &String| value.replace("\r\n", "\n").replace('\r', "\n").replace('\0', "\u{fffd}");
    for (name, value) in cx.form.with_prefix("set.") {
        match value {
            _ if value == config.get(name).map(as_field).unwrap_or_default() => None,
            "" => config.remove(name),
            _ => config.insert(name.to_owned(), value.to_owned()),
        };
    }
    Ok(config)
}

pub(crate) async fn submit(cx: &Cx) -> Result<Reply, Problem> {
    let (config, action) = (submitted(cx)?, cx.form.text("do"));
    if action == "json" {
        return Ok(json_view(cx, &to_text(&config), Html::default()).into());
    }
    let report = validate(cx, &config).await?;
    let errors: Vec<_> =
        items(&report["configs"]).iter().flat_map(|it| items(&it["value"]["errors"])).map(text).collect();
    let problem = match action {
        "fields" => return Ok(field_view(cx, &config, &report, None).into()),
        _ if !errors.is_empty() => Some(Problem::invalid(errors.join("\n"))),
        "save" => match save(cx, &config).await {
            Ok(reply) => return Ok(reply),
            Err(problem) => Some(problem),
        },
        _ => None,
    };
    let findings = html! {
        @if problem.is_none() { p.notice.ok.derived role="status" { "The configuration is valid. It has not been saved." } }
        @for note in items(&report["notes"]) { (warning(text(note))) }
    };
    let view = match cx.form.has("fields") {
        true => field_view(cx, &config, &report, Some(findings)),
        false => json_view(cx, cx.form.text("json"), findings),
    };
    Ok(problem.into_iter().fold(view, View::with_problem).into())
}

async fn save(cx: &Cx, config: &Config) -> Result<Reply, Problem> {
    if cx.query.has("name") {
        call(cx, "PUT", &path(cx, "/config")?, Some(&json!(config))).await?;
        return Ok(Reply::done("saved", "/connector", cx.name()?));
    }
    let created =
        call(cx, "POST", "/connectors", Some(&json!({ "name": config.get("name"), "config": config }))).await?;
    Ok(Reply::done("created", "/connector", text(&created["name"])))
}

/// `findings` is `None` until the user has asked for a check, so that a blank form shows no errors.
fn field_view(cx: &Cx, config: &Config, report: &Json, findings: Option<Html>) -> View {
    let fields = fields(config, report, findings.is_some());
    let content =
        html! { (findings.unwrap_or_default()) (hidden("fields", "1")) (hidden("json", &to_text(config))) (fields) };
    page(cx, content, ("json", "Edit as JSON"))
}

fn json_view(cx: &Cx, json: &str, findings: Html) -> View {
    let editor = html! { textarea name="json" rows="20" aria-label="Configuration" spellcheck="false" { (json) } };
    page(cx, html! { (findings) (editor) }, ("fields", "Edit as form"))
}

fn page(cx: &Cx, content: Html, (other_view, label): (&str, &str)) -> View {
    let (title, save) = match cx.name() {
        Ok(name) => (format!("Edit {}", escape(name)), "Save changes"),
        Err(_) => (format!("New {}", short(cx.query.text("class"))), "Create connector"),
    };
    let body = html! {
        (standalone_warning(cx))
        form.stack method="post" autocomplete="off" {
            (nonce(cx))
            (content)
            div.card.footer.sticky {
                button name="do" value="validate" { "Validate" }
                button name="do" value=(other_view) { (label) }
                button.primary name="do" value="save" { (save) }
            }
        }
    };
    View::new(&title, body)
}
