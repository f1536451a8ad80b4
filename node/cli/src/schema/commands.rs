//! The subcommands that read and change one registry.

use std::io::Write as _;
use std::path::PathBuf;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use serde_json::{Value as Json, json};
use tidelog_rest::encoded;
use tidelog_schemas::SchemaType;

use super::file::{self, Format, SubjectVersion};
use super::rest::{RegistryClient, messages, reasons, subject_path};
use crate::client::{ProfileArgs, print_result};
use crate::connector::rest::url;
use crate::error::CommandError;
use crate::output;

/// Connection and output flags.
#[derive(Clone, Debug, Args)]
pub(super) struct ConnectionArgs {
    /// Connect to the schema registry at this URL; for basic authentication, put USER:PASSWORD@ before the host
    /// [default: schema.registry.url of --command-config, or http://127.0.0.1:8081]
    #[arg(alias = "schema-registry")]
    #[arg(long, env = "TIDELOG_SCHEMA_REGISTRY_URL", hide_env_values = true, value_name = "URL", value_parser = url)]
    url: Option<String>,
    /// Read the trust store and the client certificate for an HTTPS URL from this file of client properties
    #[arg(long, value_name = "FILE", env = "TIDELOG_COMMAND_CONFIG", hide_env_values = true)]
    command_config: Option<PathBuf>,
    #[command(flatten)]
    profile: ProfileArgs,
    /// Print one JSON object per line
    #[arg(long)]
    pub(super) json: bool,
}

impl ConnectionArgs {
    pub(super) fn client(&self) -> Result<RegistryClient, CommandError> {
        let properties = self.profile.source(self.command_config.as_deref(), self.url.is_some())?;
        RegistryClient::new(self.url.as_deref(), &properties)
    }
}

/// A schema file and its subject.
#[derive(Clone, Debug, Args)]
pub(super) struct FileArgs {
    /// Name of the subject; serializers use TOPIC-key and TOPIC-value
    #[arg(value_name = "SUBJECT", value_parser = NonEmptyStringValueParser::new())]
    subject: String,
    /// File with the schema
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Read the file in this format [default: by its extension: .avsc, .json or .proto]
    #[arg(long = "type", value_name = "TYPE", value_enum, ignore_case = true)]
    format: Option<Format>,
    /// Resolve the type name, import or $ref NAME with a registered schema, by default in its latest version; can be
    /// repeated
    #[arg(long = "reference", value_name = "NAME=SUBJECT[:VERSION]", value_parser = file::reference)]
    references: Vec<(String, SubjectVersion)>,
    /// Store and compare the schema in its normal form
    #[arg(long)]
    normalize: bool,
}

impl FileArgs {
    fn body(&self, client: &mut RegistryClient) -> Result<Json, CommandError> {
        let (schema_type, text) = file::read(&self.file, self.format, "pass --type")?;
        let mut references = Vec::new();
        for (name, SubjectVersion { subject, version }) in &self.references {
            // Not every registry accepts -1 for the latest version.
            let path = subject_path(subject, "/versions/latest");
            let version = match version {
                Some(version) => Json::from(*version),
                None => client.get(&format!("resolve the reference {name}"), &path)?["version"].take(),
            };
            references.push(json!({ "name": name, "subject": subject, "version": version }));
        }
        Ok(json!({ "schemaType": schema_type.name(), "schema": text, "references": references }))
    }
}

fn type_of(version: &Json) -> &str {
    version["schemaType"].as_str().unwrap_or(SchemaType::Avro.name())
}

pub(super) fn list(args: &ConnectionArgs, subject: Option<&str>, with_deleted: bool) -> Result<(), CommandError> {
    let mut client = args.client()?;
    let subjects = match subject {
        Some(subject) => {
            client.get(
                &format!("list {subject}"),
                &subject_path(subject, &format!("/versions?deleted={with_deleted}")),
            )?;
            vec![subject.to_owned()]
        }
        None => client.subjects(with_deleted)?,
    };
    let mut rows = Vec::new();
    let mut out = output::stdout();
    for name in &subjects {
        let live = client.versions(name, false)?;
        let all = if with_deleted && (subject.is_some() || live.is_empty()) {
            client.versions(name, true)?
        } else {
            live.clone()
        };
        for number in &all[if subject.is_some() { 0 } else { all.len().saturating_sub(1) }..] {
            let version = client.version(name, *number)?;
            let id = &version["id"];
            let schema_type = type_of(&version);
            let is_deleted = !live.contains(number);
            if args.json {
                let line =
                    json!({ "subject": name, "version": number, "id": id, "type": schema_type, "deleted": is_deleted });
                writeln!(out, "{line}")?;
            }
            let number = if is_deleted { format!("{number} (deleted)") } else { number.to_string() };
            rows.push([name.clone(), number, id.to_string(), schema_type.to_owned()]);
        }
    }
    if !args.json {
        output::print_table(&mut out, ["SUBJECT", "VERSION", "ID", "TYPE"], rows)?;
    }
    Ok(out.flush()?)
}

pub(super) fn get(
    args: &ConnectionArgs,
    subject: Option<&str>,
    version: Option<i32>,
    id: Option<i32>,
) -> Result<(), CommandError> {
    let path = match (id, subject) {
        (Some(id), Some(subject)) => format!("/schemas/ids/{id}?subject={}", encoded(subject)),
        (Some(id), None) => format!("/schemas/ids/{id}"),
        (None, _) => {
            let version = version.map_or_else(|| "latest".to_owned(), |number| number.to_string());
            subject_path(subject.unwrap_or_default(), &format!("/versions/{version}"))
        }
    };
    let found = args.client()?.get("read the schema", &path)?;
    let mut out = output::stdout();
    if args.json {
        writeln!(out, "{found}")?;
    } else {
        found["schema"].as_str().unwrap_or_default().lines().try_for_each(|line| writeln!(out, "{line}"))?;
    }
    Ok(out.flush()?)
}

pub(super) fn register(args: &ConnectionArgs, file: &FileArgs, level: Option<&str>) -> Result<(), CommandError> {
    let FileArgs { subject, normalize, .. } = file;
    let mut client = args.client()?;
    let body = file.body(&mut client)?;
    let config_path = format!("/config/{}", encoded(subject));
    let mut former_config = None;
    if let Some(level) = level {
        former_config = client.find("read the compatibility level", &config_path)?;
        let config = json!({ "compatibility": level.to_uppercase() });
        client.call("set the compatibility level", "PUT", &config_path, Some(&config))?;
    }
    let action = format!("register {}", file.file.display());
    let path = subject_path(subject, &format!("/versions?normalize={normalize}"));
    let result = client.call(&action, "POST", &path, Some(&body));
    if let (Err(error), Some(_)) = (&result, level) {
        let former = former_config.map(|config| json!({ "compatibility": config["compatibilityLevel"] }));
        let method = if former.is_some() { "PUT" } else { "DELETE" };
        let restored = client.call("restore the compatibility level", method, &config_path, former.as_ref());
        restored.map_err(|second| format!("{error}; {second}"))?;
    }
    let id = result?["id"].take();
    let path = subject_path(subject, &format!("?normalize={normalize}"));
    let version =
        client.call_existing("look up the registered version", ("POST", &path), Some(&body))?["version"].take();
    let text = format!("Subject {subject} has the schema as version {version}, with id {id}.");
    print_result(args.json, &json!({ "subject": subject, "version": version, "id": id }), &text)
}

pub(super) fn check(args: &ConnectionArgs, file: &FileArgs) -> Result<(), CommandError> {
    let FileArgs { subject, normalize, .. } = file;
    let mut client = args.client()?;
    let body = file.body(&mut client)?;
    let path =
        format!("/compatibility{}", subject_path(subject, &format!("/versions?verbose=true&normalize={normalize}")));
    let result = client.call(&format!("check {}", file.file.display()), "POST", &path, Some(&body))?;
    let is_compatible = result["is_compatible"] == true;
    let messages = messages(&result);
    let mut out = output::stdout();
    if args.json {
        writeln!(out, "{}", json!({ "subject": subject, "compatible": is_compatible, "messages": messages }))?;
    } else if is_compatible && client.versions(subject, false)?.is_empty() {
        writeln!(out, "Subject {subject} does not exist, so {} would be its first version.", file.file.display())?;
    } else if is_compatible {
        writeln!(out, "{} is compatible with subject {subject}.", file.file.display())?;
    } else {
        writeln!(out, "{} is not compatible with subject {subject}:", file.file.display())?;
        reasons(&result).iter().try_for_each(|reason| writeln!(out, "  {reason}"))?;
    }
    out.flush()?;
    if is_compatible { Ok(()) } else { Err(CommandError::Reported) }
}

pub(super) fn delete(
    args: &ConnectionArgs,
    subject: &str,
    version: Option<i32>,
    permanent: bool,
) -> Result<(), CommandError> {
    let suffix = version.map(|number| format!("/versions/{number}")).unwrap_or_default();
    let path = subject_path(subject, &format!("{suffix}?permanent={permanent}"));
    let versions = match args.client()?.call(&format!("delete {subject}"), "DELETE", &path, None)? {
        Json::Array(versions) => versions,
        single => vec![single],
    };
    let listed: Vec<String> = versions.iter().map(Json::to_string).collect();
    let noun = if listed.len() == 1 { "version" } else { "versions" };
    let verb = if permanent { "Removed" } else { "Soft-deleted" };
    let text = format!("{verb} {noun} {} of subject {subject}.", listed.join(", "));
    print_result(args.json, &json!({ "subject": subject, "versions": versions, "permanent": permanent }), &text)
}
