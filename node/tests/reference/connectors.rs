//! Renders `connector-settings.md` from the key definitions of the built-in connectors, and from the manifest of the
//! plugin in node/connectors, which a test of that workspace keeps current.

use std::path::Path;

use tidelog_config::definition::{self, Absent};
use tidelog_connect::builtin::Registry;
use tidelog_sdk::protocol::{self, Manifest};

use super::{Page, code, escape};

/// The sections: a title, a guide under docs/connect, and parts of the names of their classes.
const SECTIONS: [(&str, &str, &[&str]); 14] = [
    ("File source", "connectors.md#filestreamsource", &["FileStreamSource"]),
    ("File sink", "connectors.md#filestreamsink", &["FileStreamSink"]),
    ("Datagen", "connectors.md#datagensource", &["Datagen"]),
    ("HTTP sink", "connectors.md#httpsink", &["HttpSink"]),
    ("Elasticsearch and OpenSearch", "connectors.md#elasticsearchsink-and-opensearchsink", &["searchSink"]),
    ("Mirror", "connectors/mirror.md", &["Mirror"]),
    ("Postgres", "connectors/postgres.md", &["Postgres"]),
    ("SQL", "connectors/sql.md", &["Jdbc"]),
    ("Object stores", "connectors/object-stores.md", &["S3", "Gcs", "Azure", "Hdfs", "Folder"]),
    ("MQTT", "connectors/mqtt.md", &["Mqtt"]),
    ("RabbitMQ", "connectors/rabbitmq.md", &["RabbitMQ"]),
    ("Fluentd", "connectors/fluentd.md", &["Fluentd"]),
    ("HTTP source of castorm", "connectors/http-source.md", &["castorm"]),
    ("HTTP source of Confluent", "connectors/http-source.md", &["confluent.connect.http.HttpSource"]),
];

/// The name, type, default and description of a setting.
type Row = [String; 4];

#[test]
fn connector_settings_page_is_current() {
    let mut page = Page::new("Connector settings", "the key definitions of the connectors");
    page.block(
        "These are the settings of each connector class. The settings that all connectors share are described under \
         [the worker](../connect/worker.md). A config with several mistakes is rejected with all of them.",
    );
    page.block(
        "A pattern has the syntax of Java's `java.util.regex`, and must match a whole name. `\\w`, `\\d`, `\\s` and \
         `\\b` cover ASCII in the SQL and object store connectors, and all of Unicode elsewhere. Postgres ignores \
         case. A task fails if a pattern exceeds the backtracking limit on a name.",
    );
    let mut classes = classes();
    for (title, guide, parts) in SECTIONS {
        let own: Vec<_> = classes.extract_if(.., |(class, _)| parts.iter().any(|part| class.contains(part))).collect();
        page.block(format!("## {title}"));
        let names: Vec<String> = own.iter().map(|(class, _)| code(class)).collect();
        page.block(format!("For {}. See [the guide](../connect/{guide}).", names.join(", ")));
        render(&mut page, &own);
    }
    assert_eq!(classes, [], "add these classes to SECTIONS");
    page.check("connector-settings.md");
}

fn classes() -> Vec<(String, Vec<Row>)> {
    let mut registry = Registry::default();
    tidelog_mirror::register(&mut registry).expect("the names are free");
    let built_in = registry.classes().filter_map(|class| registry.descriptor(class));
    let built_in = built_in.map(|it| (it.class.to_owned(), it.keys.iter().map(built_in_row).collect()));
    let manifest = std::fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("connectors/plugin.json"));
    let plugin = Manifest::parse(&manifest.expect("the manifest exists")).expect("the manifest is valid").connectors;
    built_in.chain(plugin.into_iter().map(|it| (it.class, it.keys.iter().map(plugin_row).collect()))).collect()
}

fn built_in_row(key: &definition::Key) -> Row {
    let default = if let Absent::Is(default) = key.absent { Some(default) } else { None };
    row(key.name, &format!("{:?}", key.kind), default, key.absent == Absent::Refused, key.about)
}

fn plugin_row(key: &protocol::Key) -> Row {
    row(&key.name, &format!("{:?}", key.kind), key.default.as_deref(), key.required, &key.doc)
}

fn row(name: &str, kind: &str, default: Option<&str>, is_required: bool, doc: &str) -> Row {
    let absent = if is_required { "required" } else { "" };
    let default = default.filter(|default| !default.is_empty()).map_or(absent.to_owned(), code);
    [code(name), kind.to_lowercase(), default, escape(doc)]
}

/// Lists each setting once, with the others that exactly the same classes have.
fn render(page: &mut Page, classes: &[(String, Vec<Row>)]) {
    let mut groups: Vec<(Vec<&str>, Vec<&Row>)> = Vec::new();
    for row in classes.iter().flat_map(|(_, rows)| rows) {
        let owners = classes.iter().filter(|(_, rows)| rows.contains(row));
        let owners: Vec<&str> = owners.filter_map(|(class, _)| class.rsplit('.').next()).collect();
        match groups.iter_mut().find(|(known, _)| *known == owners) {
            Some((_, rows)) if rows.contains(&row) => {}
            Some((_, rows)) => rows.push(row),
            None => groups.push((owners, vec![row])),
        }
    }
    groups.sort_by_key(|(owners, _)| std::cmp::Reverse(owners.len()));
    for (owners, rows) in groups {
        if owners.len() < classes.len() {
            page.block(format!("### {}", owners.join(", ").replace("Connector", "")));
        }
        let is_ignored = |row: &&Row| ["Ignored.", "Accepted for compatibility and ignored."].contains(&&*row[3]);
        let is_fixed = |row: &&Row| row[3].ends_with("Only the default is supported.");
        let own = rows.iter().copied().filter(|row| !is_ignored(row) && !is_fixed(row));
        page.table(["Setting", "Type", "Default", "Description"], own.cloned());
        let ignored = rows.iter().copied().filter(is_ignored).map(|row| row[0].clone());
        let fixed = rows.iter().copied().filter(is_fixed).map(|row| format!("{} ({})", row[0], row[2]));
        for (title, items) in
            [("Ignored", Vec::from_iter(ignored)), ("Only these values are accepted", fixed.collect())]
        {
            if !items.is_empty() {
                page.block(format!("{title}: {}.", items.join(", ")));
            }
        }
    }
}
