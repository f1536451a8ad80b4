//! Schema files, and the names of the registered schemas that they refer to.

use std::path::Path;

use clap::ValueEnum;
use tidelog_schemas::{SchemaType, Value};

use tidelog_service::text_file;

/// The format of a schema file.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Format {
    Avro,
    Json,
    Protobuf,
}

/// `SUBJECT` or `SUBJECT:VERSION`.
#[derive(Clone, Debug)]
pub(crate) struct SubjectVersion {
    pub(crate) subject: String,
    pub(crate) version: Option<i32>,
}

impl SubjectVersion {
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        let numbered = text.rsplit_once(':').and_then(|(subject, version)| Some((subject, version.parse().ok()?)));
        match numbered {
            _ if text.is_empty() => Err("the subject is empty"),
            Some(("", _)) => Err("the subject is empty"),
            Some((_, ..1)) => Err("a version is at least 1"),
            Some((subject, version)) => Ok(Self { subject: subject.to_owned(), version: Some(version) }),
            None => Ok(Self { subject: text.to_owned(), version: None }),
        }
    }
}

/// Parses `NAME=SUBJECT` or `NAME=SUBJECT:VERSION`.
pub(crate) fn reference(text: &str) -> Result<(String, SubjectVersion), &'static str> {
    let parts = text.rsplit_once('=').filter(|(name, _)| !name.trim().is_empty());
    let (name, target) = parts.ok_or("expected NAME=SUBJECT or NAME=SUBJECT:VERSION")?;
    Ok((name.trim().to_owned(), SubjectVersion::parse(target.trim())?))
}

/// Reads a schema as an editor has saved it. `hint` says how to give the format.
pub(crate) fn read(file: &Path, format: Option<Format>, hint: &str) -> Result<(SchemaType, String), String> {
    let text = text_file::read(file).map_err(|error| error.to_string())?.replace("\r\n", "\n").replace('\r', "\n");
    let extension = file.extension().unwrap_or_default().to_string_lossy().to_lowercase();
    let schema_type = match (format, extension.as_str()) {
        (Some(Format::Protobuf), _) | (None, "proto") => return Ok((SchemaType::Protobuf, text)),
        (Some(Format::Avro), _) | (None, "avsc") => SchemaType::Avro,
        (Some(Format::Json), _) | (None, "json") => SchemaType::Json,
        _ => return Err(format!("{} does not end in .avsc, .json or .proto: {hint}", file.display())),
    };
    let text = tidelog_text::json::strict(&text);
    let parsed = Value::from_json(&text).map_err(|error| format!("{}: {error}", file.display()))?;
    // Avro schemas are often saved as `.json`, and JSON Schema has no such types.
    let is_avro = matches!(parsed.get("type").and_then(Value::as_str), Some("record" | "enum" | "fixed"));
    Ok((if is_avro && format.is_none() { SchemaType::Avro } else { schema_type }, text))
}
