//! `tidelog profile`: creates, selects, shows and changes named profiles. None of its commands connects to a cluster.

mod edit;

use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use serde_json::json;
use tidelog_config::properties;
use tidelog_config::secret::{has_password, is_secret_key};

use self::edit::with_property;
use super::client::profiles::{Profiles, named_by_variable, profile_name};
use super::client::{print_json, print_result};
use super::error::CommandError;
use super::output::{self, Rows, or_dash};
use super::values;
use tidelog_service::advertise::Advertise;
use tidelog_service::client::{ClientProperties, bootstrap_address};
use tidelog_service::text_file;

const BROKERS: &str = "bootstrap.servers";

/// Arguments of `tidelog profile`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ProfileCommandArgs {
    #[command(subcommand)]
    command: ProfileCommand,
    /// Print one JSON object per line
    #[arg(short = 'J', long, global = true)]
    json: bool,
}

#[derive(Clone, Debug, Subcommand)]
enum ProfileCommand {
    /// Create a profile
    Create(CreateArgs),
    /// List the profiles and their brokers; `*` marks the one that commands use
    #[command(visible_alias = "ls")]
    List,
    /// Make a profile the current one, which commands use unless they are given brokers or other properties
    Use {
        /// Name of the profile
        #[arg(value_name = "NAME", value_parser = profile_name)]
        name: String,
    },
    /// Make no profile the current one
    Clear,
    /// Print the name of the profile that commands use
    Current,
    /// Show the properties of a profile, without its secrets
    #[command(visible_alias = "print")]
    Show {
        /// Name of the profile [default: TIDELOG_PROFILE, or the current profile]
        #[arg(value_name = "NAME", value_parser = profile_name)]
        name: Option<String>,
    },
    /// Set properties of a profile
    Set {
        /// Set this client property
        #[arg(value_name = "KEY=VALUE", required = true)]
        properties: Vec<String>,
        #[command(flatten)]
        target: Target,
    },
    /// Remove properties from a profile
    Unset {
        /// Remove this client property
        #[arg(value_name = "KEY", required = true, value_parser = values::property_name)]
        keys: Vec<String>,
        #[command(flatten)]
        target: Target,
    },
    /// Delete a profile
    #[command(visible_alias = "rm")]
    Delete {
        /// Name of the profile
        #[arg(value_name = "NAME", value_parser = profile_name)]
        name: String,
    },
}

#[derive(Clone, Debug, Args)]
struct CreateArgs {
    /// Name of the profile
    #[arg(value_name = "NAME", value_parser = profile_name)]
    name: String,
    /// Store these brokers as bootstrap.servers
    #[arg(short, long, visible_alias = "brokers", value_name = "HOST[:PORT],...")]
    #[arg(value_delimiter = ',', value_parser = bootstrap_address)]
    bootstrap_server: Vec<Advertise>,
    /// Start with a copy of this file of client properties
    #[arg(short = 'F', long, alias = "command-config", value_name = "FILE")]
    from_file: Option<PathBuf>,
    /// Store this client property; can be repeated
    #[arg(short = 'X', long = "set", value_name = "KEY=VALUE", value_parser = values::client_property)]
    properties: Vec<(String, String)>,
    /// Also make it the current profile
    #[arg(long = "use")]
    makes_current: bool,
}

#[derive(Clone, Debug, Args)]
struct Target {
    /// Change this profile [default: TIDELOG_PROFILE, or the current profile]
    #[arg(long, value_name = "NAME", value_parser = profile_name)]
    profile: Option<String>,
}

pub(super) fn run(ProfileCommandArgs { command, json }: ProfileCommandArgs) -> Result<(), CommandError> {
    let profiles = Profiles::locate()?;
    match command {
        ProfileCommand::Create(args) => create(&profiles, args, json),
        ProfileCommand::List => list(&profiles, json),
        ProfileCommand::Use { name } => {
            profiles.find(&name)?;
            warn_of_missing_brokers(&profiles, &name);
            make_current(&profiles, Some(name.as_str()))?;
            print_result(json, &json!({"profile": name, "current": true}), &format!("using profile {name}"))
        }
        ProfileCommand::Clear => {
            make_current(&profiles, None)?;
            print_result(json, &json!({"profile": null}), "using no profile")
        }
        ProfileCommand::Current => {
            let name = or_selected(&profiles, None)?;
            print_result(json, &json!({"profile": name}), &name)
        }
        ProfileCommand::Show { name } => show(&profiles, &or_selected(&profiles, name)?, json),
        ProfileCommand::Set { properties, target } => {
            let properties = values::assignments(&properties, values::client_property)
                .map_err(|problem| format!("{problem}. To change another profile, pass --profile NAME"))?;
            change(&profiles, target, json, |text| with_properties(text, &properties))
        }
        ProfileCommand::Unset { keys, target } => change(&profiles, target, json, |text| {
            Ok(keys.iter().fold(text, |text, key| with_property(&text, key, None)))
        }),
        ProfileCommand::Delete { name } => {
            profiles.delete(&name)?;
            print_result(json, &json!({"profile": name, "deleted": true}), &format!("deleted profile {name}"))
        }
    }
}

/// Returns the profile that commands use without `--profile`.
fn selected(profiles: &Profiles) -> Result<Option<String>, String> {
    match named_by_variable()? {
        Some(name) => Ok(Some(name)),
        None => profiles.current(),
    }
}

fn or_selected(profiles: &Profiles, name: Option<String>) -> Result<String, String> {
    match name {
        Some(name) => Ok(name),
        None => selected(profiles)?.ok_or_else(|| "no profile is in use: run `tidelog profile use NAME`".to_owned()),
    }
}

fn make_current(profiles: &Profiles, name: Option<&str>) -> Result<(), String> {
    for variable in ["TIDELOG_COMMAND_CONFIG", "TIDELOG_PROFILE"] {
        if std::env::var_os(variable).is_some_and(|value| !value.is_empty()) {
            tidelog_service::warn!("{variable} is set, and overrides the current profile");
        }
    }
    profiles.set_current(name)
}

/// Reads the entries of a file as they are written, with their references.
fn read_entries(file: &Path) -> Result<BTreeMap<String, String>, String> {
    let entries = text_file::read_properties(file).map_err(|error| error.to_string())?;
    Ok(entries.into_iter().map(|(key, value)| (key, value.trim().to_owned())).collect())
}

/// Returns the absolute form of a property that is a relative path, because a profile is used in any directory.
fn absolute_path(key: &str, value: &str) -> Option<String> {
    let value = value.trim();
    // librdkafka's `probe` stands for the system's certificates.
    if !key.ends_with(".location") || value == "probe" || value.starts_with(['$', '/']) {
        return None;
    }
    std::path::absolute(value).ok()?.into_os_string().into_string().ok()
}

fn with_properties(mut text: String, properties: &[(String, String)]) -> Result<String, String> {
    // The variable or file of a reference need not exist yet.
    let literal = properties.iter().filter(|(_, value)| !value.contains("${")).cloned().collect();
    let checked = ClientProperties::default().with_entries(literal, "the profile")?;
    checked.bootstrap()?;
    checked.protocol()?;
    for (key, value) in properties {
        let path = absolute_path(key, value);
        text = with_property(&text, key, Some(path.as_deref().unwrap_or(value.as_str())));
    }
    Ok(text)
}

fn create(profiles: &Profiles, mut args: CreateArgs, json: bool) -> Result<(), CommandError> {
    let mut text = String::new();
    if let Some(file) = &args.from_file {
        text = text_file::read(file).map_err(|error| error.to_string())?;
        let entries = properties::read(&text).map_err(|error| format!("{}: {error}", file.display()))?;
        for (key, value) in entries.into_iter().collect::<BTreeMap<_, _>>() {
            if let Some(path) = absolute_path(&key, &value) {
                text = with_property(&text, &key, Some(path.as_str()));
            }
        }
    }
    if !args.bootstrap_server.is_empty() {
        let brokers: Vec<String> = args.bootstrap_server.iter().map(ToString::to_string).collect();
        args.properties.push((BROKERS.to_owned(), brokers.join(",")));
    }
    let name = args.name.as_str();
    profiles.create(name, &with_properties(text, &args.properties)?)?;
    warn_of_missing_brokers(profiles, name);
    let message = if args.makes_current {
        make_current(profiles, Some(name))?;
        format!("created profile {name}, and using it")
    } else {
        format!("created profile {name}: pass --profile {name}, or run `tidelog profile use {name}`")
    };
    print_result(json, &json!({"profile": name, "created": true, "current": args.makes_current}), &message)
}

fn warn_of_missing_brokers(profiles: &Profiles, name: &str) {
    let is_brokers =
        |(key, value): (&String, &String)| ClientProperties::canonical_key(key) == BROKERS && !value.is_empty();
    if read_entries(&profiles.path(name)).is_ok_and(|entries| !entries.iter().any(is_brokers)) {
        tidelog_service::warn!(
            "profile {name} names no brokers: run `tidelog profile set --profile {name} {BROKERS}=HOST:PORT`"
        );
    }
}

fn change(
    profiles: &Profiles,
    target: Target,
    json: bool,
    edit: impl FnOnce(String) -> Result<String, String>,
) -> Result<(), CommandError> {
    let name = or_selected(profiles, target.profile)?;
    let text = text_file::read(&profiles.find(&name)?).map_err(|error| error.to_string())?;
    profiles.update(&name, &edit(text)?)?;
    print_result(json, &json!({"profile": name, "changed": true}), &format!("changed profile {name}"))
}

fn list(profiles: &Profiles, json: bool) -> Result<(), CommandError> {
    let selected = selected(profiles)?;
    let mut out = output::stdout();
    let mut rows = Rows::new(["CURRENT", "PROFILE", "BROKERS"]);
    for name in profiles.names()? {
        let entries =
            read_entries(&profiles.path(&name)).inspect_err(|why| tidelog_service::warn!("{why}")).unwrap_or_default();
        let brokers = entries.iter().rfind(|(key, _)| ClientProperties::canonical_key(key) == BROKERS);
        let brokers = brokers.map(|(_, value)| value);
        let is_current = selected.as_ref() == Some(&name);
        if json {
            print_json(&mut out, &json!({"profile": name, "bootstrap_servers": brokers, "current": is_current}))?;
        } else {
            let brokers = or_dash(brokers);
            let mark = if is_current { "*" } else { "" };
            rows.push(format!("{name}  {brokers}  {mark}").trim_end().to_owned(), [&mark, &name, &brokers]);
        }
    }
    rows.print(&mut out)?;
    Ok(out.flush()?)
}

fn show(profiles: &Profiles, name: &str, json: bool) -> Result<(), CommandError> {
    let file = profiles.find(name)?;
    let mut entries = read_entries(&file)?;
    // A stray line of a password or a private key is parsed as a key, usually without a value.
    entries.retain(|_, value| !matches!(value.as_str(), "" | "="));
    for (key, value) in &mut entries {
        if is_secret_key(key) || key.ends_with("user.info") || has_password(value) {
            *value = "(hidden)".to_owned();
        }
    }
    let file = file.display().to_string();
    let mut out = output::stdout();
    if json {
        print_json(&mut out, &json!({"profile": name, "file": file, "properties": entries}))?;
    } else {
        writeln!(out, "# {file}")?;
        entries.iter().try_for_each(|(key, value)| writeln!(out, "{key}={value}"))?;
    }
    Ok(out.flush()?)
}
