//! Adapts the Avro schema or JSON Schema of a value to the latest version of its subject, so that it can read that
//! version's records. The values themselves stay as they are.

use std::sync::Arc;

use tidelog_schemas::Model;
use tidelog_schemas::client::Registered;
use tidelog_spi::mapping::{former_names, set_parameter};
use tidelog_spi::size::Budget;
use tidelog_spi::{Kind, Schema};

use super::settings::{DROPPED, JsonOptions, SchemaFormat};
use super::{avro, json_schema};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Rules {
    Avro,
    OpenJson,
    ClosedJson,
}

/// Returns the schema to register in place of `own`.
pub(super) fn adapted(own: &Schema, latest: &Registered, format: &SchemaFormat) -> Schema {
    let mut schema = own.clone();
    let budget = &mut Budget::schema();
    match latest.schema.model() {
        Model::Avro(model) => {
            if let Ok(avro::Shapes::Fixed((previous, _))) = avro::Shapes::new(model, format, budget) {
                adapt(&mut schema, &previous, Rules::Avro);
            }
        }
        Model::Json(model) => {
            let options = JsonOptions { keeps_dropped: true, has_optional_properties: false, ..format.json };
            if let Some(previous) = json_schema::Shapes::new(model, options, budget).ok().and_then(|it| it.usual) {
                let rules = if has_closed_objects(latest) { Rules::ClosedJson } else { Rules::OpenJson };
                adapt(&mut schema, &previous, rules);
            }
        }
        Model::Protobuf(_) => {}
    }
    schema
}

/// Returns whether a JSON Schema forbids undeclared properties, as the converter writes it.
pub(super) fn has_closed_objects(registered: &Registered) -> bool {
    registered.schema.text().contains(r#""additionalProperties":false"#)
}

/// Makes optional what earlier records may lack.
fn adapt(schema: &mut Schema, previous: &Schema, rules: Rules) {
    schema.optional |= previous.optional;
    match (&mut schema.kind, &previous.kind) {
        (Kind::Array(items), Kind::Array(earlier)) | (Kind::Map(_, items), Kind::Map(_, earlier)) => {
            adapt(Arc::make_mut(items), earlier, rules);
        }
        (Kind::Struct(fields), Kind::Struct(earlier)) if schema.name == previous.name => {
            for field in fields.iter_mut() {
                // Only Avro has aliases.
                let former = if rules == Rules::Avro { former_names(&field.schema) } else { Vec::new() };
                let same = earlier.iter().find(|it| it.name == field.name);
                let own = Arc::make_mut(&mut field.schema);
                match same.or_else(|| earlier.iter().find(|it| former.contains(&it.name))) {
                    Some(same) => adapt(own, &same.schema, rules),
                    None => own.optional |= own.default.is_none(),
                }
            }
            for field in earlier {
                if rules == Rules::ClosedJson && fields.iter().all(|it| it.name != field.name) {
                    let mut dropped = field.clone();
                    set_parameter(Arc::make_mut(&mut dropped.schema), DROPPED, "true");
                    fields.push(dropped);
                }
            }
        }
        _ => {}
    }
}
