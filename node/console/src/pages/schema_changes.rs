//! The forms that register a schema, and delete a version or a subject.

use maud::html;
use serde_json::{Value as Json, json};
use tidelog_protocol::security::AclOperation;
use tidelog_schemas::client::encoded;

use super::schemas::{ALL_VERSIONS, readable_text, registry, version_path};
use crate::context::Cx;
use crate::params::{Params, named, url};
use crate::problem::Problem;
use crate::schemas::{Change, Schemas};
use crate::view::form::{input, nonce, select, textarea};
use crate::view::layout::{Reply, View};

const FORMATS: [(&str, &str); 3] = [("AVRO", "Avro"), ("PROTOBUF", "Protobuf"), ("JSON", "JSON Schema")];

/// Shows an empty form, or one with the latest version of the subject that the URL names.
pub(crate) async fn form(cx: &Cx) -> Result<View, Problem> {
    let registry = registry(cx)?;
    let subject = cx.query.text("name");
    let values = match subject {
        _ if subject.is_empty() || cx.form.get("schema").is_some() => cx.form.clone(),
        subject => values_of(subject, &registry.read(version_path(subject, "latest")).await?),
    };
    let back = if subject.is_empty() { "/schemas".to_owned() } else { named("/schema", subject) };
    let body = html! {
        form.card.body.stack.narrow method="post" {
            (nonce(cx))
            div.row {
                (input(&values, "Subject", "subject", "TOPIC-value or TOPIC-key"))
                (select(&values, "Format", "format", &FORMATS))
            }
            (textarea(&values, "Schema", "schema", 18, ""))
            (textarea(&values, "References, one per line", "references", 2, "NAME=SUBJECT or NAME=SUBJECT:VERSION"))
            div.actions { button.primary { "Register" } a.button href=(back) { "Cancel" } }
        }
    };
    Ok(View::new("Register schema", body))
}

fn values_of(subject: &str, version: &Json) -> Params {
    let line = |it: &Json| Some(format!("{}={}:{}", it["name"].as_str()?, it["subject"].as_str()?, it["version"]));
    let references: Vec<String> = version["references"].as_array().into_iter().flatten().filter_map(line).collect();
    Params::default()
        .with("subject", subject)
        .with("format", version["schemaType"].as_str().unwrap_or_default())
        .with("schema", &readable_text(version))
        .with("references", &references.join("\n"))
}

/// Reads lines in the syntax of `tidelog schema register --reference`.
async fn references(registry: &Schemas, lines: &str) -> Result<Vec<Json>, Problem> {
    let mut references = Vec::new();
    for (line, number) in tidelog_text::content_lines(lines) {
        let invalid = || Problem::invalid(format!("Line {number} of the references is not NAME=SUBJECT[:VERSION]."));
        let (name, target) = line.rsplit_once('=').ok_or_else(invalid)?;
        let target = target.trim();
        let numbered = target.rsplit_once(':').and_then(|(subject, text)| Some((subject, text.parse::<i32>().ok()?)));
        let (subject, version) = match numbered {
            Some((subject, version)) => (subject, version.into()),
            None if target.is_empty() => return Err(invalid()),
            None => (target, registry.read(version_path(target, "latest")).await?["version"].take()),
        };
        references.push(json!({ "name": name.trim(), "subject": subject, "version": version }));
    }
    Ok(references)
}

async fn send(cx: &Cx, change: Change<'_>) -> Result<Json, Problem> {
    let registry = registry(cx)?;
    // Another registry sees only the console's account, so it cannot check the user's rights.
    if !registry.is_local() && !cx.may(AclOperation::Alter).await? {
        return Err(Problem::denied("Changes to this schema registry require the operation Alter on the cluster"));
    }
    registry.change(cx.requester(), cx.login.clone(), change).await
}

pub(crate) async fn register(cx: &Cx) -> Result<Reply, Problem> {
    let subject = cx.form.required("subject")?.trim();
    let schema = cx.form.text("schema");
    if subject.is_empty() || schema.trim().is_empty() {
        return Err(Problem::invalid("Enter a subject and a schema."));
    }
    let format = if cx.form.has("format") { cx.form.text("format") } else { FORMATS[0].0 };
    let references = references(registry(cx)?, cx.form.text("references")).await?;
    let body = json!({ "schemaType": format, "schema": schema, "references": references }).to_string();
    let path = format!("/subjects/{}/versions", encoded(subject));
    let id = send(cx, Change { api: "RegisterSchema", subject, method: "POST", path, body }).await?["id"].to_string();
    Ok(Reply::Redirect(url("/schema", &[("name", subject), ("id", &id), ("done", "registered")])))
}

pub(crate) async fn delete(cx: &Cx) -> Result<Reply, Problem> {
    let subject = cx.name()?;
    cx.require_confirmation()?;
    let (api, path) = match cx.form.text("versions") {
        ALL_VERSIONS => ("DeleteSubject", format!("/subjects/{}", encoded(subject))),
        _ => ("DeleteSchemaVersion", version_path(subject, cx.form.required_number::<u32>("versions")?)),
    };
    send(cx, Change { api, subject, method: "DELETE", path, body: String::new() }).await?;
    let has_versions = registry(cx)?.read(version_path(subject, "latest")).await.is_ok();
    Ok(if has_versions { Reply::done("deleted", "/schema", subject) } else { Reply::done("deleted", "/schemas", "") })
}
