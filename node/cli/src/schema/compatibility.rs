//! `tidelog schema compatibility-level`: shows and sets the compatibility level of subjects or of the whole registry.

use std::io::Write as _;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use serde_json::{Value as Json, json};
use tidelog_rest::encoded;
use tidelog_service::warn;

use super::commands::ConnectionArgs;
use super::rest::RegistryClient;
use crate::client::print_json;
use crate::error::CommandError;
use crate::output::{self, Rows};

const LEVELS: [&str; 7] =
    ["NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"];

#[derive(Clone, Debug, Subcommand)]
pub(super) enum LevelCommand {
    /// Show the compatibility level that applies to subjects, or the global one
    #[command(alias = "show")]
    Get(Scope),
    /// Set the compatibility level of subjects, or the global one
    Set {
        /// Check new versions at this level
        #[arg(long, value_name = "LEVEL", value_parser = LEVELS, ignore_case = true)]
        level: String,
        #[command(flatten)]
        scope: Scope,
    },
}

#[derive(Clone, Debug, Args)]
pub(super) struct Scope {
    /// Names of the subjects [default: the global level]
    #[arg(value_name = "SUBJECT", value_parser = NonEmptyStringValueParser::new())]
    subjects: Vec<String>,
    /// Include the global level, which applies to subjects without one of their own
    #[arg(long)]
    global: bool,
    #[command(flatten)]
    registry: ConnectionArgs,
}

pub(super) fn run(command: &LevelCommand) -> Result<(), CommandError> {
    let (scope, new_level) = match command {
        LevelCommand::Get(scope) => (scope, None),
        LevelCommand::Set { scope, level } => (scope, Some(level.to_uppercase())),
    };
    let mut client = scope.registry.client()?;
    let global = (scope.global || scope.subjects.is_empty()).then_some(None);
    let mut out = output::stdout();
    let mut rows = Rows::new(["SUBJECT", "LEVEL", "SOURCE"]);
    for subject in global.into_iter().chain(scope.subjects.iter().map(Some)) {
        let path = subject.map_or_else(|| "/config".to_owned(), |subject| format!("/config/{}", encoded(subject)));
        let (level, is_own) = match &new_level {
            Some(level) => {
                client.call("set the compatibility level", "PUT", &path, Some(&json!({ "compatibility": level })))?;
                (level.clone(), true)
            }
            None => read(&mut client, &path)?,
        };
        // A level may precede the first version, and a user may lack the right to list the versions.
        if let Some(subject) = subject
            && client.versions(subject, false).is_ok_and(|versions| versions.is_empty())
        {
            warn!("subject {subject} has no versions: `tidelog schema list` shows those that have");
        }
        let source = if subject.is_some() && is_own { "subject" } else { "global" };
        if scope.registry.json {
            print_json(&mut out, &json!({ "subject": subject, "level": level, "source": source }))?;
        } else if let Some(subject) = subject {
            rows.push(format!("{subject}  {level}  ({source})"), [subject, &level, &source]);
        } else {
            rows.push(level.clone(), [&"-", &level, &source]);
        }
    }
    rows.print(&mut out)?;
    Ok(out.flush()?)
}

/// Returns the level that applies to a config, and whether that config sets it.
fn read(client: &mut RegistryClient, path: &str) -> Result<(String, bool), CommandError> {
    // A subject's config can exist without a level.
    for (path, is_own) in [(path, true), (&format!("{path}?defaultToGlobal=true"), false), ("/config", false)] {
        let mut config = client.find("read the compatibility level", path)?.unwrap_or_default();
        if let Some(Json::String(level)) = config.get_mut("compatibilityLevel").map(Json::take) {
            return Ok((level, is_own));
        }
    }
    Err(format!("{} reports no compatibility level: pass the URL of a schema registry", client.url).into())
}
