//! `tidelog schema copy`: imports the schemas of one registry into another.
//!
//! The source is only read. The command can be repeated: it skips what the target has, and finishes an interrupted run.

mod equality;
mod ids;
mod settings;
mod versions;

use serde_json::json;

use self::settings::Settings;
use super::rest::RegistryClient;
use crate::client::{PropertySource, print_result};
use crate::error::CommandError;

pub(super) fn run(from: &str, to: &str, properties: &PropertySource, json: bool) -> Result<(), CommandError> {
    let mut source = RegistryClient::new(Some(from), properties)?;
    let mut target = RegistryClient::new(Some(to), properties)?;
    if source.url == target.url {
        return Err("--from and --to name the same registry".to_owned().into());
    }
    let mut subjects = source.subjects(true)?;
    subjects.sort();
    let settings = Settings::read(&mut source, &subjects)?;
    let versions = versions::read_all(&mut source, &subjects, &settings)?;
    let highest_ids = ids::read_highest(&mut source, &settings.contexts, &versions)?;
    let mut existing = target.subjects(true)?;
    existing.retain(|subject| subjects.binary_search(subject).is_ok());
    let present = versions::read_all(&mut target, &existing, &settings)?;
    versions::validate(&versions, &present)?;

    settings.unlock(&mut target)?;
    let written = ids::reserve(&mut target, &highest_ids)
        .and_then(|()| versions::write(&mut target, &versions, &present))
        .and_then(|copied| settings.write_configs(&mut target).map(|()| copied));
    let locked = settings.write_modes(&mut target);
    let copied = written?;
    locked?;

    let skipped = versions.len() - copied;
    let text = format!("Subjects: {}. Versions copied: {copied}. Versions already there: {skipped}.", subjects.len());
    print_result(json, &json!({ "subjects": subjects.len(), "copied": copied, "skipped": skipped }), &text)
}
