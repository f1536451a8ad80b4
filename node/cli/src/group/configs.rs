//! `tidelog group configs` and `tidelog group alter`.

use std::io::Write;

use serde_json::json;
use tidelog_client::call::{self, TopicConfigs};
use tidelog_client::{Failure, GroupOperation, Operation};
use tidelog_protocol::kafka::ErrorCode;

use crate::client::{operation_error, print_json, request};
use crate::error::CommandError;
use crate::output::{self, Rows};
use tidelog_service::client::Driver;

pub(super) async fn show(driver: &mut Driver, name: &str, json: bool) -> Result<(), CommandError> {
    let action = format!("read the configs of group {name}");
    let TopicConfigs { mut entries, overrides, .. } =
        request(driver, &action, call::describe_group_configs(name)).await?;
    entries.sort_by(|left, right| left.name.cmp(&right.name));
    let mut out = output::stdout();
    let mut rows = Rows::new(["CONFIG", "VALUE", "SOURCE"]);
    for entry in entries {
        let is_default = !overrides.contains(&entry.name);
        if json {
            print_json(&mut out, &json!({"name": entry.name, "value": entry.value, "default": is_default}))?;
        } else {
            let (source, note) = if is_default { ("default", "  (default)") } else { ("group", "") };
            let value = entry.value.unwrap_or_default();
            rows.push(format!("{}={value}{note}", entry.name), [&entry.name, &value, &source]);
        }
    }
    rows.print(&mut out)?;
    Ok(out.flush()?)
}

/// Sets `configs` and removes `defaults`, all at once.
pub(super) async fn alter(
    driver: &mut Driver,
    name: &str,
    configs: Vec<(String, String)>,
    defaults: Vec<String>,
) -> Result<(), CommandError> {
    let set = configs.into_iter().map(|(key, value)| (key, Some(value)));
    let changes = set.chain(defaults.into_iter().map(|key| (key, None))).collect();
    match driver.run(Operation::Groups(Box::new(GroupOperation::AlterConfigs(name.to_owned(), changes)))).await {
        Ok(_) => Ok(()),
        Err(Failure::Definite { error: ErrorCode::InvalidConfig, message }) => {
            let message = message.trim_end_matches('.');
            Err(CommandError::Failed(format!(
                "cannot alter {message}; `tidelog group configs GROUP` lists the configs"
            )))
        }
        Err(failure) => Err(operation_error(&format!("alter group {name}"), &failure)),
    }
}
