//! Reads the files of `tidelog apply`, and decides by their keys whether each declares a topic, a group, a subject
//! or a connector.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde_json::Value as Json;
use tidelog_connect::Settings;
use tidelog_service::warn;

use super::files::{Search, canonical, warn_skipped};
use super::group_plan::{DeclaredGroup, GROUP};
use super::repeated_keys;
use super::schema_file::{self, DeclaredSchema, SCHEMA_FILE, SUBJECT};
use super::sql_file::{self, DeclaredStatement};
use super::topic_file::{self, DeclaredTopic};
use crate::connector::plan::DeclaredConnector;
use tidelog_service::text_file;

/// A file with one of these keys and neither a topic nor a connector configures a worker or a broker.
const PROCESS_KEYS: [&str; 4] = ["bootstrap.servers", "listeners", "key.converter", "offset.storage.file.filename"];

/// The topics, groups, subjects and connectors that a set of files declares. Each name occurs once.
#[derive(Default)]
pub(super) struct Declarations {
    pub(super) topics: Vec<DeclaredTopic>,
    pub(super) groups: Vec<DeclaredGroup>,
    pub(super) schemas: Vec<DeclaredSchema>,
    pub(super) connectors: Vec<DeclaredConnector>,
    pub(super) statements: Vec<DeclaredStatement>,
    /// The file of each declaration, by a name such as `topic orders`.
    files: BTreeMap<String, PathBuf>,
}

impl Declarations {
    /// Reads all files but the schemas that others name, and adds an error for each invalid one.
    pub(super) fn read(Search { files, sql_files, others, .. }: &Search, errors: &mut Vec<String>) -> Self {
        // A pipe can be read only once.
        let texts: Vec<_> = files.iter().map(|file| text_file::read(file).map_err(|error| error.to_string())).collect();
        let named = files.iter().zip(&texts).filter_map(|(file, text)| {
            let settings = Settings::read(text.as_ref().ok()?).ok()?;
            Some(canonical(&schema_file::named_by(file, &settings)?))
        });
        let schemas: BTreeSet<PathBuf> = named.collect();
        for file in others.iter().filter(|file| !schemas.contains(&canonical(file))) {
            warn_skipped(file);
        }
        let mut all = Self { statements: sql_file::read_all(sql_files, errors), ..Self::default() };
        for (file, text) in files.iter().zip(texts).filter(|(file, _)| !schemas.contains(&canonical(file))) {
            errors.extend(text.and_then(|text| all.add(file, &text)).err());
        }
        if errors.is_empty() && all.files.is_empty() && all.statements.is_empty() {
            errors.push("no file declares a topic, a subject or a connector: check the path after --file".to_owned());
        }
        all
    }

    fn add(&mut self, file: &Path, text: &str) -> Result<(), String> {
        let in_file = |why: String| format!("{}: {why}", file.display());
        let settings = match topic_file::flatten_json(text) {
            Some(flattened) => flattened.map_err(in_file)?,
            None => Settings::read(text).map_err(|why| in_file(explain_unreadable(text, why)))?,
        };
        let has = |key: &str| settings.get(key).is_some();
        let is_connector = has("connector.class") || !settings.misspelling_of("connector.class").is_empty();
        let is_schema = !is_connector && (has(SCHEMA_FILE) || has(SUBJECT) && !has("topic"));
        let is_group = !is_connector && !is_schema && has(GROUP) && !has("topic");
        if !is_connector && !is_schema && !is_group && !has("topic") {
            return skip_or_reject(file, &settings).map_err(in_file);
        }
        if let Some(key) = repeated_keys::first_conflict(text) {
            return Err(in_file(format!(
                "{key} is set twice with different values: remove one, or give each topic and connector its own file"
            )));
        }
        if is_schema {
            let schema = DeclaredSchema::new(file, &settings).map_err(in_file)?;
            self.claim(format!("subject {}", schema.subject), file).map_err(in_file)?;
            self.schemas.push(schema);
        } else if is_group {
            let group = DeclaredGroup::new(file, &settings).map_err(in_file)?;
            self.claim(format!("group {}", group.name), file).map_err(in_file)?;
            self.groups.push(group);
        } else if is_connector || has("name") {
            let connector = DeclaredConnector::parse(file, text)?;
            self.claim(format!("connector {}", connector.name), file).map_err(in_file)?;
            self.connectors.push(connector);
        } else {
            let topic = DeclaredTopic::new(file, &settings).map_err(in_file)?;
            self.claim(format!("topic {}", topic.name), file).map_err(in_file)?;
            self.topics.push(topic);
        }
        Ok(())
    }

    fn claim(&mut self, subject: String, file: &Path) -> Result<(), String> {
        if let Some(other) = self.files.get(&subject) {
            return Err(format!("{subject} is also declared in {}: remove or rename one of them", other.display()));
        }
        self.files.insert(subject, file.to_owned());
        Ok(())
    }
}

/// Recognizes a schema that no file names.
fn explain_unreadable(text: &str, why: String) -> String {
    let json: Json = serde_json::from_str(&tidelog_text::json::strict(text)).unwrap_or_default();
    if json["$schema"].is_string() || json["properties"].is_object() || json["fields"].is_array() {
        return format!("the file is a schema: name it in the {SCHEMA_FILE} of another file, or move it away");
    }
    why
}

/// Handles a file that has neither `topic` nor `connector.class`.
fn skip_or_reject(file: &Path, settings: &Settings) -> Result<(), String> {
    let has = |key: &str| settings.get(key).is_some();
    if settings.all().next().is_none() {
        warn!("skipping {}, because it has no settings", file.display());
    } else if !has("name") && PROCESS_KEYS.into_iter().any(has) {
        warn!("skipping {}, because it configures a worker or a broker", file.display());
    } else {
        // `topics` is the correct key of a sink.
        let hint = if has("name") { String::new() } else { settings.misspelling_of("topic") };
        return Err(format!("the file needs topic=NAME for a topic, or connector.class=CLASS for a connector{hint}"));
    }
    Ok(())
}
