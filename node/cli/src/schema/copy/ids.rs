//! Keeps the target from assigning an id that the source has deleted permanently. A topic may still have records with
//! that id, which would be decoded with another schema.
//!
//! The API cannot set the next id. So a placeholder is imported with the highest one, and deleted again.

use serde_json::json;
use tidelog_schemas::client::encoded;
use tidelog_service::warn;

use super::settings::{SPARE_SUBJECT, while_importing};
use super::versions::{Versions, context_of};
use crate::error::CommandError;
use crate::schema::rest::{RegistryClient, subject_path};

/// Returns the highest id that a context has ever had. Confluent's registry tells it only with an `id` that exists.
fn highest(client: &mut RegistryClient, context: &str, id: i64) -> Result<Option<i64>, CommandError> {
    let subject = if context.is_empty() { String::new() } else { format!("&subject={}", encoded(context)) };
    Ok(client.probe("read the highest id", &format!("/schemas/ids/{id}?fetchMaxId=true{subject}"))?.1["maxId"].as_i64())
}

/// Returns each context whose highest id is above those of its versions, with that id.
pub(super) fn read_highest(
    source: &mut RegistryClient,
    contexts: &[String],
    versions: &Versions,
) -> Result<Vec<(String, i64)>, CommandError> {
    let mut all = Vec::new();
    for context in contexts {
        let own = versions.iter().filter(|((subject, _), _)| context_of(subject) == context);
        let left = own.filter_map(|(_, version)| version.body["id"].as_i64()).max().unwrap_or(0);
        match highest(source, context, left.max(1))? {
            Some(id) if id > left => all.push((context.clone(), id)),
            Some(_) => {}
            None => {
                let place = if context.is_empty() { String::new() } else { format!(" in context {context}") };
                warn!(
                    "the source does not tell its highest id{place}: if it has permanently deleted ids above {left}, \
                     import any schema with a still higher id into the target, or they are assigned again"
                );
            }
        }
    }
    Ok(all)
}

pub(super) fn reserve(target: &mut RegistryClient, highest_ids: &[(String, i64)]) -> Result<(), CommandError> {
    for (context, id) in highest_ids {
        let subject = format!("{context}{SPARE_SUBJECT}");
        let action = format!("reserve the id {id}");
        // An interrupted run may have left it.
        if !target.versions(&subject, true)?.is_empty() {
            while_importing(target, &subject, |target| delete(target, &action, &subject))?;
        }
        if highest(target, context, *id)?.is_some_and(|known| known >= *id) {
            continue;
        }
        let schema = json!({ "type": "enum", "name": "DeletedSchema", "symbols": [format!("ID_{id}")] });
        let body = json!({ "id": id, "version": 1, "schema": schema.to_string() });
        while_importing(target, &subject, |target| {
            target.call(&action, "POST", &subject_path(&subject, "/versions"), Some(&body))?;
            delete(target, &action, &subject)
        })?;
    }
    Ok(())
}

fn delete(target: &mut RegistryClient, action: &str, subject: &str) -> Result<(), CommandError> {
    for query in ["", "?permanent=true"] {
        target.call_if_found(action, "DELETE", &subject_path(subject, query), None)?;
    }
    Ok(())
}
