//! The allowed values of the settings that have only a few. Validation reports them as `recommended_values`.

use tidelog_spi::connector::Descriptor;

use crate::builtin::Registry;
use crate::convert::{self, Format, HeaderFormat};
use crate::keys;

/// Returns the allowed values of a connector's setting, or nothing if they cannot be listed.
pub(super) fn of(descriptor: &Descriptor, name: &str) -> Vec<&'static str> {
    let converters = convert::classes().map(|(class, _)| class);
    match name.split('.').collect::<Vec<_>>()[..] {
        ["key" | "value", "converter"] => converters.filter(|class| Format::named(class).is_ok()).collect(),
        ["header", "converter"] => converters.filter(|class| HeaderFormat::named(class).is_ok()).collect(),
        [list @ ("transforms" | "predicates"), _, "type"] => {
            let classes = tidelog_transforms::CLASSES.iter();
            classes.filter(|class| class.is_predicate() == (list == "predicates")).map(|class| class.name).collect()
        }
        // A plugin may use the name of a built-in connector's setting for something else.
        _ if !keys::is_common(name) && Registry::default().descriptor(descriptor.class).is_none() => Vec::new(),
        _ => words(descriptor, name).to_vec(),
    }
}

fn words(descriptor: &Descriptor, name: &str) -> &'static [&'static str] {
    let writes_documents = descriptor.keys.iter().any(|key| key.name == "write.method");
    match name {
        keys::TOLERANCE => &["none", "all"],
        "decimal.format" | "key.converter.decimal.format" | "value.converter.decimal.format" => &["BASE64", "NUMERIC"],
        "exactly.once.support" => &["requested", "required"],
        "transaction.boundary" => &["poll", "interval", "connector"],
        "quickstart" => &["users", "pageviews", "orders"],
        "request.method" => &["POST", "PUT", "PATCH"],
        "request.body.format" => &["string", "json"],
        "http.authorization.type" => &["none", "static"],
        "auth.type" => &["NONE", "BASIC"],
        "behavior.on.null.values" if writes_documents => &["fail", "ignore", "delete"],
        "behavior.on.null.values" | "behavior.on.error" => &["fail", "log", "ignore"],
        "behavior.on.malformed.documents" => &["fail", "warn", "report", "ignore"],
        "behavior.on.version.conflict" => &["fail", "warn", "report", "ignore", "overwrite"],
        "elastic.security.protocol" => &["PLAINTEXT", "SSL"],
        "key.ignore.id.strategy" => &["topic.partition.offset", "record.key", "none"],
        "write.method" | "index.write.method" => &["insert", "upsert"],
        "routing.type" => &["none", "key", "value"],
        _ => &[],
    }
}
