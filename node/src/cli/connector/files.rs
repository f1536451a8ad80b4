//! `tidelog connector apply`, `diff` and `validate`: manage connectors declaratively from configuration files.
//!
//! `apply` changes nothing unless every file is valid, and applying the same files twice has no further effect.

use std::collections::BTreeSet;
use std::io::Write as _;

use serde_json::{Value as Json, json};
use tidelog_core::connect::{Settings, TargetState, encoded};

use super::FileArgs;
use super::lifecycle::await_status;
use super::rest::{RestClient, connector_path};
use crate::cli::client::{print_json, print_result};
use crate::cli::error::CommandError;
use crate::cli::output;
use crate::connect;

/// A connector's configuration file, with the worker's validation result and the differences from the running
/// connector.
struct ConnectorFile {
    file: String,
    name: String,
    settings: Settings,
    /// The `initial_state` of a JSON file (KIP-980), used only when the connector is created.
    initial_state: TargetState,
    /// Validation errors, as (key, message).
    errors: Vec<(String, String)>,
    notes: Vec<String>,
    /// The current configuration, if the connector exists.
    before: Option<Settings>,
    /// The keys whose values differ from the current configuration.
    changes: Vec<String>,
}

fn strings(list: &Json) -> Option<Vec<String>> {
    Some(list.as_array()?.iter().filter_map(|text| text.as_str().map(str::to_owned)).collect())
}

fn body(settings: &Settings) -> Json {
    Json::Object(settings.all().map(|(key, value)| (key.to_owned(), json!(value))).collect())
}

/// Reads the files, has the worker validate each, and compares each with the running connector.
fn check(args: &FileArgs, client: &mut RestClient) -> Result<Vec<ConnectorFile>, String> {
    let (mut all, mut names) = (Vec::new(), BTreeSet::new());
    for file in &args.files {
        let in_file = |why: &str| format!("{}: {why}", file.display());
        let (settings, initial_state) = connect::read_connector(file)?;
        let no_name =
            || in_file(&format!("the connector has no name: add name=...{}", settings.misspelling_of("name")));
        let name = settings.get("name").ok_or_else(no_name)?.to_owned();
        if !names.insert(name.clone()) {
            return Err(in_file(&format!("connector {name} is also defined in another file: rename one of them")));
        }
        let (errors, notes, changes) = (Vec::new(), Vec::new(), Vec::new());
        let file = file.display().to_string();
        all.push(ConnectorFile { file, name, settings, initial_state, errors, notes, before: None, changes });
    }
    for connector in &mut all {
        connector.check(client)?;
    }
    Ok(all)
}

impl ConnectorFile {
    fn check(&mut self, client: &mut RestClient) -> Result<(), String> {
        let in_file = |why: String| format!("{}: {why}", self.file);
        let class = self.settings.get("connector.class");
        let class = class.ok_or_else(|| {
            let hint = self.settings.misspelling_of("connector.class");
            in_file(format!("the connector has no class: add connector.class=...{hint}"))
        })?;
        let path = format!("/connector-plugins/{}/config/validate", encoded(class));
        let response =
            client.call("validate the configuration", "PUT", &path, Some(&body(&self.settings))).map_err(in_file)?;
        for value in response["configs"].as_array().into_iter().flatten().map(|config| &config["value"]) {
            let key = value["name"].as_str().unwrap_or_default();
            let errors = strings(&value["errors"]).unwrap_or_default();
            self.errors.extend(errors.into_iter().map(|why| (key.to_owned(), why)));
        }
        self.notes = strings(&response["notes"]).unwrap_or_default();
        if let (200, Json::Object(current)) = client.send("GET", &connector_path(&self.name, "/config"), None)? {
            let before = Settings::of_json(current.into_iter().collect())?;
            // A worker that masks secrets reports the changed keys itself, since masked values cannot be compared.
            let differing = || self.settings.differing(&before).into_iter().map(str::to_owned).collect();
            self.changes = strings(&response["changes"]).unwrap_or_else(differing);
            self.before = Some(before);
        }
        Ok(())
    }

    /// The effect that `apply` has on this connector.
    fn result(&self) -> &'static str {
        match &self.before {
            None => "created",
            Some(_) if self.changes.is_empty() => "unchanged",
            Some(_) => "changed",
        }
    }

    fn apply(&self, client: &mut RestClient) -> Result<(), String> {
        let (name, config) = (&self.name, body(&self.settings));
        if self.before.is_none() {
            let mut body = json!({ "name": name, "config": config });
            match self.initial_state {
                // Older Kafka workers do not know the field.
                TargetState::Started => {}
                TargetState::Paused => body["initial_state"] = json!("PAUSED"),
                TargetState::Stopped => body["initial_state"] = json!("STOPPED"),
            }
            client.call(&format!("create connector {name}"), "POST", "/connectors", Some(&body))?;
            await_status(client, name);
        } else if !self.changes.is_empty() {
            client.call(&format!("update connector {name}"), "PUT", &connector_path(name, "/config"), Some(&config))?;
        }
        Ok(())
    }
}

/// Creates missing connectors and updates those whose configuration differs.
pub(super) fn apply(args: &FileArgs) -> Result<(), CommandError> {
    let mut client = RestClient::new(&args.worker.url);
    let all = check(args, &mut client)?;
    if let Some(invalid) = all.iter().find(|connector| !connector.errors.is_empty()) {
        let why: Vec<&str> = invalid.errors.iter().map(|(_, why)| why.as_str()).collect();
        return Err(CommandError::Failed(format!("{}: {}", invalid.file, why.join("; "))));
    }
    for connector in all {
        connector.notes.iter().for_each(|note| tracing::warn!("{}: {note}", connector.file));
        connector.apply(&mut client)?;
        let (name, result, changes) = (&connector.name, connector.result(), &connector.changes);
        let text = match result {
            "changed" => format!("{name}: changed: {}", changes.join(", ")),
            _ => format!("{name}: {result}"),
        };
        print_result(args.worker.json, &json!({ "connector": name, "result": result, "changes": changes }), &text)?;
    }
    Ok(())
}

/// Prints the changes that `apply` would make.
pub(super) fn diff(args: &FileArgs) -> Result<(), CommandError> {
    let all = check(args, &mut RestClient::new(&args.worker.url))?;
    let mut out = output::stdout();
    for connector in &all {
        let (name, result) = (&connector.name, connector.result());
        let before = connector.before.as_ref().map(Settings::shown).unwrap_or_default();
        let after = connector.settings.shown();
        let changes = connector.changes.iter().map(|key| (key, before.get(key.as_str()), after.get(key.as_str())));
        if args.worker.json {
            let changes = changes.map(|(key, from, to)| json!({ "key": key, "from": from, "to": to }));
            let changes: Vec<Json> = changes.collect();
            print_json(&mut out, &json!({ "connector": name, "result": result, "changes": changes }))?;
            continue;
        }
        writeln!(
            out,
            "{name}: {}",
            if result == "unchanged" { result.to_owned() } else { format!("would be {result}") }
        )?;
        for (key, from, to) in changes {
            match (from, to) {
                (None, Some(to)) => writeln!(out, "  + {key}={to}")?,
                (Some(from), None) => writeln!(out, "  - {key}={from}")?,
                (Some(from), Some(to)) if from != to => writeln!(out, "  {key}: {from} -> {to}")?,
                _ => writeln!(out, "  {key}: changed (value hidden)")?,
            }
        }
    }
    out.flush()?;
    if all.iter().all(|connector| connector.result() == "unchanged") { Ok(()) } else { Err(CommandError::Reported) }
}

/// Prints the validation errors of each file.
pub(super) fn validate(args: &FileArgs) -> Result<(), CommandError> {
    let all = check(args, &mut RestClient::new(&args.worker.url))?;
    let mut out = output::stdout();
    for ConnectorFile { name, errors, notes, .. } in &all {
        if args.worker.json {
            let errors: Vec<Json> = errors.iter().map(|(key, why)| json!({ "key": key, "error": why })).collect();
            print_json(&mut out, &json!({ "connector": name, "errors": errors, "notes": notes }))?;
            continue;
        }
        let verdict = match errors.len() {
            0 => "valid".to_owned(),
            1 => "1 error".to_owned(),
            many => format!("{many} errors"),
        };
        writeln!(out, "{name}: {verdict}")?;
        errors.iter().try_for_each(|(_, why)| writeln!(out, "  {why}"))?;
        notes.iter().try_for_each(|note| writeln!(out, "  {note}"))?;
    }
    out.flush()?;
    if all.iter().all(|connector| connector.errors.is_empty()) { Ok(()) } else { Err(CommandError::Reported) }
}
