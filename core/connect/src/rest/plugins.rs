//! The `/connector-plugins` endpoints: listing plugins, describing their settings and validating configurations.

use serde_json::{Value as Json, json};
use tidelog_config::ConfigErrors;
use tidelog_spi::connector::Descriptor;
use tidelog_spi::definition::{Absent, Importance, Key, Type};

use super::choices;
use super::show::VERSION;
use crate::api::RestResponse;
use crate::builtin::Registry;
use crate::config::{ConnectorConfig, WorkerConfig};
use crate::settings::Settings;
use crate::{convert, keys};

/// Lists the plugin classes.
pub(super) fn list(registry: &Registry, connectors_only: bool) -> Json {
    let entry = |class: &str, kind: &str, version: &str| json!({ "class": class, "type": kind, "version": version });
    let shown = |class: &str, kind: &str| entry(class, kind, VERSION);
    let connectors = registry.all().map(|it| entry(it.descriptor().class, it.descriptor().kind.name(), it.version()));
    if connectors_only {
        return json!(connectors.collect::<Vec<_>>());
    }
    let converters = convert::classes().map(|(class, _)| shown(class, "converter"));
    let transforms = tidelog_transforms::CLASSES.iter();
    let transforms =
        transforms.map(|class| shown(class.name, if class.is_predicate() { "predicate" } else { "transformation" }));
    json!(connectors.chain(converters).chain(transforms).collect::<Vec<_>>())
}

/// Describes the settings of a connector, converter, transform or predicate class.
pub(super) fn keys(registry: &Registry, class: &str) -> Result<RestResponse, RestResponse> {
    let is_match = |known: &str| known == class || known.rsplit('.').next() == Some(class);
    let converter = convert::classes().find(|(known, _)| is_match(known)).map(|(_, keys)| keys);
    let transform =
        tidelog_transforms::CLASSES.iter().find(|known| is_match(known.name)).map(|known| known.keys.to_vec());
    let keys = match converter.or(transform) {
        Some(keys) => keys,
        None => keys::of(find(registry, class)?),
    };
    let all: Vec<Entry> = keys.into_iter().map(Entry::from).collect();
    Ok(RestResponse::new(200, json!(all.iter().map(|entry| entry.definition(&all)).collect::<Vec<_>>())))
}

fn find(registry: &Registry, class: &str) -> Result<&'static Descriptor, RestResponse> {
    registry.find(class).map(|found| found.descriptor()).map_err(|error| RestResponse::error(404, error.to_string()))
}

/// A setting definition with its full name and group.
struct Entry {
    /// For a transform or predicate, this includes the prefix with the alias.
    name: String,
    group: Option<String>,
    key: Key,
}

impl From<Key> for Entry {
    fn from(key: Key) -> Self {
        Self { name: key.name.to_owned(), group: key.group.map(str::to_owned), key }
    }
}

impl Entry {
    /// Formats the definition as Kafka's REST API does. `all` determines its order within the group.
    fn definition(&self, all: &[Entry]) -> Json {
        let Self { name, group, key } = self;
        let (kind, width) = match key.kind {
            Type::Boolean => ("BOOLEAN", "SHORT"),
            Type::String => ("STRING", "MEDIUM"),
            Type::Short => ("SHORT", "SHORT"),
            Type::Int => ("INT", "SHORT"),
            Type::Long => ("LONG", "SHORT"),
            Type::List => ("LIST", "LONG"),
            Type::Class => ("CLASS", "LONG"),
            Type::Password => ("PASSWORD", "MEDIUM"),
        };
        let importance = match key.importance {
            Importance::High => "HIGH",
            Importance::Medium => "MEDIUM",
            Importance::Low => "LOW",
        };
        let order = all.iter().filter(|it| it.group == *group).position(|it| it.name == *name);
        json!({
            "name": name,
            "type": kind,
            "required": key.absent == Absent::Refused,
            "default_value": if let Absent::Is(default) = key.absent { Some(default) } else { None },
            "importance": importance,
            "documentation": key.about,
            "group": group,
            "order_in_group": order.filter(|_| group.is_some()).map_or(-1, |order| order as i64 + 1),
            "width": if group.is_some() { width } else { "NONE" },
            "display_name": key.title,
            "dependents": [],
        })
    }
}

/// Returns the setting definitions of the transforms and predicates that `settings` lists.
fn aliased(settings: &Settings) -> Vec<Entry> {
    let mut entries = Vec::new();
    for (list, heading, more) in [("transforms", "Transforms", &TRANSFORM_KEYS[..]), ("predicates", "Predicates", &[])]
    {
        let aliases = settings.get(list).unwrap_or_default().split(',').map(str::trim).filter(|it| !it.is_empty());
        for alias in aliases {
            let class = settings.get(&format!("{list}.{alias}.type")).unwrap_or_default();
            let is_match = |known: &str| known == class || known.rsplit('.').next() == Some(class);
            let class = tidelog_transforms::CLASSES.iter().find(|known| is_match(known.name));
            let own = class.map_or(&[][..], |class| class.keys);
            entries.extend([&[TYPE], more, own].concat().into_iter().map(|key| Entry {
                name: format!("{list}.{alias}.{}", key.name),
                group: Some(format!("{heading}: {alias}")),
                key,
            }));
        }
    }
    entries
}

const TYPE: Key =
    Key::new("type", Type::Class, Importance::High, "The class of the transform or predicate.").required();
const TRANSFORM_KEYS: [Key; 2] = [
    Key::new(
        "predicate",
        Type::String,
        Importance::Medium,
        "The alias of the predicate that selects the records to transform.",
    ),
    Key::new(
        "negate",
        Type::Boolean,
        Importance::Medium,
        "Whether to transform the records that do not match the predicate instead.",
    )
    .or("false"),
];

/// Validates a connector configuration. `previous` holds the current settings if the connector exists, and supplies the
/// values that are submitted as `[hidden]`.
///
/// The response may have two fields that Kafka's lacks. `notes` lists warnings about unknown settings. `changes` lists
/// the keys that differ from `previous`, which a client cannot compute because secrets are hidden from it.
pub(super) fn validate(
    class: &str,
    mut settings: Settings,
    previous: Option<&Settings>,
    worker: &WorkerConfig,
) -> Result<RestResponse, RestResponse> {
    let descriptor = find(worker.registry(), class)?;
    let configured = settings.get("connector.class");
    let other = configured
        .ok_or_else(|| RestResponse::error(400, "connector.class is missing: add it to the configuration"))?;
    if worker.registry().descriptor(other) != Some(descriptor) {
        let message = format!("Included connector type {other} does not match request type {class}");
        return Err(RestResponse::error(400, message));
    }
    let mut errors = ConfigErrors::default();
    errors.ok(settings.unhide(previous));
    errors.ok(ConnectorConfig::parse(&settings, &worker.providers, &worker.options).map_err(|it| it.errors));
    // Its errors are among those above.
    _ = settings.resolve(&worker.providers);
    settings.mark_secrets(worker.registry());
    let all: Vec<Entry> = keys::of(descriptor).into_iter().map(Entry::from).chain(aliased(&settings)).collect();
    // The response has no place for a key without a definition.
    let entry_of = |key| {
        let converter = ["key.converter", "value.converter"].into_iter().find(|class| str::starts_with(key, class));
        if all.iter().any(|entry| entry.name == key) { key } else { converter.unwrap_or("connector.class") }
    };
    let notes = keys::unknown(descriptor, &settings, &errors.iter().map(|error| error.key()).collect());
    let errors: Vec<(&str, String)> = errors.iter().map(|error| (entry_of(error.key()), error.to_string())).collect();
    let shown = settings.shown();
    let configs = all.iter().map(|entry| {
        let default = if let Absent::Is(default) = entry.key.absent { Some(default) } else { None };
        let name = &entry.name;
        let errors: Vec<&String> = errors.iter().filter(|(key, _)| key == name).map(|(_, why)| why).collect();
        let value = shown.get(name.as_str()).copied().or(default);
        let allowed = choices::of(descriptor, name);
        let value =
            json!({ "name": name, "value": value, "recommended_values": allowed, "errors": errors, "visible": true });
        json!({ "definition": entry.definition(&all), "value": value })
    });
    let mut body = json!({
        "name": class,
        "error_count": errors.len(),
        "groups": groups(&all),
        "configs": configs.collect::<Vec<_>>(),
    });
    if !notes.is_empty() {
        body["notes"] = json!(notes);
    }
    if let Some(previous) = previous {
        body["changes"] = json!(settings.differing(previous));
    }
    Ok(RestResponse::new(200, body))
}

/// Returns the distinct group names in order of first appearance.
fn groups(all: &[Entry]) -> Vec<&str> {
    let mut groups = Vec::new();
    for group in all.iter().filter_map(|entry| entry.group.as_deref()) {
        if !groups.contains(&group) {
            groups.push(group);
        }
    }
    groups
}
