//! What there is to be configured, and whether a configuration would do.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};
use tidelog_spi::definition::{Absent, Importance, Key, Type};

use super::show::VERSION;
use crate::api::RestAnswer;
use crate::builtin::{PLUGINS, Plugin};
use crate::config::ConnectorConfig;
use crate::settings::Settings;
use crate::settings::providers::Providers;
use crate::{convert, keys};

/// All classes.
pub(super) fn list(connectors_only: bool) -> Json {
    let shown = |class: &str, kind: &str| json!({ "class": class, "type": kind, "version": VERSION });
    let connectors = PLUGINS.iter().map(|it| shown(it.class, if it.is_sink { "sink" } else { "source" }));
    let converters = convert::CLASSES.iter().filter(|_| !connectors_only).map(|(class, _)| shown(class, "converter"));
    let transforms = tidelog_transforms::CLASSES.iter().filter(|_| !connectors_only);
    let transforms =
        transforms.map(|class| shown(class.name, if class.is_predicate() { "predicate" } else { "transformation" }));
    json!(connectors.chain(converters).chain(transforms).collect::<Vec<_>>())
}

/// What a class can be told.
pub(super) fn keys(class: &str) -> Result<RestAnswer, RestAnswer> {
    let is_it = |known: &str| known == class || known.rsplit('.').next() == Some(class);
    let converter = convert::CLASSES.iter().find(|(known, _)| is_it(known)).map(|(_, keys)| keys.to_vec());
    let transform = tidelog_transforms::CLASSES.iter().find(|known| is_it(known.name)).map(|known| known.keys.to_vec());
    let keys = match converter.or(transform) {
        Some(keys) => keys,
        None => Plugin::named(class).map(keys::of).map_err(|why| RestAnswer::error(404, why))?,
    };
    let all: Vec<Entry> = keys.into_iter().map(Entry::from).collect();
    Ok(RestAnswer::new(200, json!(all.iter().map(|entry| entry.definition(&all)).collect::<Vec<_>>())))
}

/// A key as settings have it.
struct Entry {
    /// With the alias before it, if it is one of a transform.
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
    /// A key among others, as Kafka's worker shows it.
    fn definition(&self, among: &[Entry]) -> Json {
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
        let order = among.iter().filter(|it| it.group == *group).position(|it| it.name == *name);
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

/// What the transforms and predicates can be told that settings name.
fn aliased(settings: &Settings) -> Vec<Entry> {
    let mut entries = Vec::new();
    for (list, heading, more) in [("transforms", "Transforms", &OF_TRANSFORMS[..]), ("predicates", "Predicates", &[])] {
        let aliases = settings.get(list).unwrap_or_default().split(',').map(str::trim).filter(|it| !it.is_empty());
        for alias in aliases {
            let class = settings.get(&format!("{list}.{alias}.type")).unwrap_or_default();
            let is_it = |known: &str| known == class || known.rsplit('.').next() == Some(class);
            let class = tidelog_transforms::CLASSES.iter().find(|known| is_it(known.name));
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

const TYPE: Key = Key::new("type", Type::Class, Importance::High, "What it does.").required();
const OF_TRANSFORMS: [Key; 2] = [
    Key::new("predicate", Type::String, Importance::Medium, "The predicate that says for what records it is."),
    Key::new("negate", Type::Boolean, Importance::Medium, "Whether it is for all others instead.").or("false"),
];

/// Everything that is wrong with the settings of a connector. Those that are shown as hidden are what they were `before`, if there is such a connector.
/// Two fields are ours, and missing where they have nothing to say: `notes` on what means nothing, and `changes`, the keys that have other values now:
/// who sees no secrets cannot find them himself.
pub(super) fn validate(
    class: &str,
    mut settings: Settings,
    before: Option<&Settings>,
    providers: &Providers,
) -> Result<RestAnswer, RestAnswer> {
    let plugin = Plugin::named(class).map_err(|why| RestAnswer::error(404, why))?;
    let told = settings.get("connector.class");
    let other = told.ok_or_else(|| RestAnswer::error(400, "the configuration has no connector.class: add it"))?;
    if !Plugin::named(other).is_ok_and(|other| other.class == plugin.class) {
        let message = format!("Included connector type {other} does not match request type {class}");
        return Err(RestAnswer::error(400, message));
    }
    let keys = keys::of(plugin);
    let known = settings.unhide(before).and_then(|()| settings.resolve(providers));
    let wrong = keys.iter().filter_map(|key| Some((key.name, settings.discreet(keys::check(key, &settings).err()?))));
    let mut errors: BTreeMap<&str, String> = wrong.collect();
    let all: Vec<Entry> = keys.iter().copied().map(Entry::from).chain(aliased(&settings)).collect();
    if errors.is_empty()
        && let Err(why) = known.and_then(|()| ConnectorConfig::read(&settings, providers))
    {
        // Whoever refuses something names the key that cures it.
        let named = all.iter().map(|entry| entry.name.as_str()).filter(|name| why.contains(name));
        errors.insert(named.max_by_key(|name| name.len()).unwrap_or("connector.class"), why);
    }
    let shown = settings.shown();
    let configs = all.iter().map(|entry| {
        let default = if let Absent::Is(default) = entry.key.absent { Some(default) } else { None };
        let (name, errors) = (&entry.name, errors.get(entry.name.as_str()).into_iter().collect::<Vec<_>>());
        let value = shown.get(name.as_str()).copied().or(default);
        let value =
            json!({ "name": name, "value": value, "recommended_values": [], "errors": errors, "visible": true });
        json!({ "definition": entry.definition(&all), "value": value })
    });
    let mut answer = json!({
        "name": class,
        "error_count": errors.len(),
        "groups": groups(&all),
        "configs": configs.collect::<Vec<_>>(),
    });
    let notes = keys::unknown(&keys, &settings);
    if !notes.is_empty() {
        answer["notes"] = json!(notes);
    }
    if let Some(before) = before {
        answer["changes"] = json!(settings.differing(before));
    }
    Ok(RestAnswer::new(200, answer))
}

/// The headings, in their order.
fn groups(all: &[Entry]) -> Vec<&str> {
    let mut groups = Vec::new();
    for group in all.iter().filter_map(|entry| entry.group.as_deref()) {
        if !groups.contains(&group) {
            groups.push(group);
        }
    }
    groups
}
