//! The file that declares a subject: `subject`, `schema.file`, `schema.type`, `references`, `compatibility` and
//! `normalize`.

use std::path::{Path, PathBuf};

use clap::ValueEnum as _;
use tidelog_connect::Settings;
use tidelog_schemas::{Level, SchemaType};
use tidelog_spi::definition::nearest;

use crate::schema::file::{self, Format, SubjectVersion};

pub(super) const SUBJECT: &str = "subject";
pub(super) const SCHEMA_FILE: &str = "schema.file";
pub(super) const COMPATIBILITY: &str = "compatibility";
const SCHEMA_TYPE: &str = "schema.type";
const REFERENCES: &str = "references";
const NORMALIZE: &str = "normalize";
const KEYS: [&str; 6] = [SUBJECT, SCHEMA_FILE, SCHEMA_TYPE, REFERENCES, COMPATIBILITY, NORMALIZE];

/// The change that a file declares for the subject's own compatibility level.
#[derive(Clone, Copy, Debug)]
pub(super) enum Compatibility {
    Keep,
    /// The subject follows the registry's default.
    Remove,
    Set(Level),
}

/// A subject as its file declares it.
#[derive(Debug)]
pub(super) struct DeclaredSchema {
    pub(super) file: String,
    pub(super) subject: String,
    pub(super) schema_file: PathBuf,
    pub(super) schema_type: SchemaType,
    pub(super) text: String,
    pub(super) references: Vec<(String, SubjectVersion)>,
    pub(super) compatibility: Compatibility,
    pub(super) normalize: bool,
}

/// Returns the schema file that a declaration names. A relative path starts at the declaration's directory.
pub(super) fn named_by(file: &Path, settings: &Settings) -> Option<PathBuf> {
    let path = settings.get(SCHEMA_FILE).filter(|path| !path.is_empty())?;
    Some(file.parent().unwrap_or(Path::new("")).join(path))
}

impl DeclaredSchema {
    /// Checks the keys, and reads the schema file. The registry validates the schema.
    pub(super) fn new(file: &Path, settings: &Settings) -> Result<Self, String> {
        if let Some((key, _)) = settings.all().find(|(key, _)| !KEYS.contains(key)) {
            return Err(match nearest(key, &KEYS) {
                Some(known) => format!("{key} is unknown; did you mean {known}?"),
                None => format!("{key} is unknown: the file of a subject takes {}", KEYS.join(", ")),
            });
        }
        let get = |key: &str| settings.get(key).filter(|value| !value.is_empty());
        let invalid = |key: &str, rule: &str| format!("{key}={} is invalid: {rule}", get(key).unwrap_or_default());
        let subject = get(SUBJECT).ok_or("subject is missing: add subject=NAME")?.to_owned();
        let schema_file = named_by(file, settings).ok_or("schema.file is missing: add the path of the schema")?;
        let format = get(SCHEMA_TYPE).map(|name| Format::from_str(name, true)).transpose();
        let format = format.map_err(|_| invalid(SCHEMA_TYPE, "must be AVRO, JSON or PROTOBUF"))?;
        let listed = get(REFERENCES).unwrap_or_default().split(',').filter(|it| !it.trim().is_empty());
        let references =
            listed.map(file::reference).collect::<Result<_, _>>().map_err(|why| invalid(REFERENCES, why))?;
        let compatibility = match get(COMPATIBILITY).map(str::to_uppercase).as_deref() {
            None => Compatibility::Keep,
            Some("DEFAULT") => Compatibility::Remove,
            Some(name) => Compatibility::Set(Level::from_name(name).ok_or_else(|| {
                invalid(COMPATIBILITY, &format!("must be {} or default", Level::ALL.map(|(name, _)| name).join(", ")))
            })?),
        };
        let normalize = get(NORMALIZE).map_or(Ok(false), |value| value.to_lowercase().parse());
        let normalize = normalize.map_err(|_| invalid(NORMALIZE, "must be true or false"))?;
        let (schema_type, text) = file::read(&schema_file, format, "set schema.type")?;
        let file = file.display().to_string();
        Ok(Self { file, subject, schema_file, schema_type, text, references, compatibility, normalize })
    }
}
