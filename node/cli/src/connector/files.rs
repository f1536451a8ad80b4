//! `tidelog connector apply`, `diff` and `validate`: manage connectors declaratively from configuration files.
//!
//! `apply` changes nothing unless every file is valid, and applying the same files twice has no further effect.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::time::Duration;

use serde_json::{Value as Json, json};

use super::FileArgs;
use super::plan::{ConnectorPlan, DeclaredConnector};
use super::rest::RestClient;
use crate::change::Effect;
use crate::client::{print_json, print_result};
use crate::error::CommandError;
use crate::output;
use tidelog_service::text_file;

/// Reads the files, has the worker validate each, and compares each with the running connector.
fn check(args: &FileArgs, client: &mut RestClient) -> Result<Vec<ConnectorPlan>, String> {
    let (mut all, mut names) = (Vec::new(), BTreeSet::new());
    for file in &args.files {
        if file.is_dir() {
            return Err(format!("{0} is a directory: pass its files, or run `tidelog apply -f {0}`", file.display()));
        }
        let connector = DeclaredConnector::parse(file, &text_file::read(file).map_err(|error| error.to_string())?)?;
        if !names.insert(connector.name.clone()) {
            let (file, name) = (file.display(), connector.name);
            return Err(format!("{file}: connector {name} is also defined in another file: rename one of them"));
        }
        all.push(connector);
    }
    all.into_iter().map(|connector| connector.plan(client)).collect()
}

/// Creates missing connectors and updates those whose configuration differs.
pub(super) fn apply(args: &FileArgs) -> Result<(), CommandError> {
    let mut client = args.worker.client()?;
    let all = check(args, &mut client)?;
    if let Some(invalid) = all.iter().find(|connector| !connector.errors.is_empty()) {
        let why: Vec<&str> = invalid.errors.iter().map(|(_, why)| why.as_str()).collect();
        return Err(CommandError::Failed(format!("{}: {}", invalid.file, why.join("; "))));
    }
    for connector in all {
        connector.notes.iter().for_each(|note| tidelog_service::warn!("{}: {note}", connector.file));
        connector.apply(&mut client, Duration::from_secs(args.worker.timeout.into()))?;
        let (name, result) = (&connector.name, connector.effect.name());
        let changes: Vec<&str> = connector.updates().iter().map(|change| change.key.as_str()).collect();
        let text = match connector.effect {
            Effect::Changed => format!("{name}: changed: {}", changes.join(", ")),
            _ => format!("{name}: {result}"),
        };
        print_result(args.worker.json, &json!({ "connector": name, "result": result, "changes": changes }), &text)?;
    }
    Ok(())
}

/// Prints the changes that `apply` would make.
pub(super) fn diff(args: &FileArgs) -> Result<(), CommandError> {
    let all = check(args, &mut args.worker.client()?)?;
    let mut out = output::stdout();
    for connector in &all {
        let (name, effect, changes) = (&connector.name, connector.effect, connector.updates());
        if args.worker.json {
            print_json(&mut out, &json!({ "connector": name, "result": effect.name(), "changes": changes }))?;
            continue;
        }
        writeln!(out, "{name}: {}", effect.prediction())?;
        changes.iter().try_for_each(|change| writeln!(out, "  {change}"))?;
    }
    out.flush()?;
    if all.iter().all(|connector| connector.effect == Effect::Unchanged) { Ok(()) } else { Err(CommandError::Reported) }
}

/// Prints the validation errors of each file.
pub(super) fn validate(args: &FileArgs) -> Result<(), CommandError> {
    let all = check(args, &mut args.worker.client()?)?;
    let mut out = output::stdout();
    for ConnectorPlan { name, errors, notes, .. } in &all {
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
