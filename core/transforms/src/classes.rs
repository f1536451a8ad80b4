//! The registry of transform and predicate classes.

use tidelog_config::Reader;
use tidelog_spi::definition::Key;

use crate::near_miss::NearMiss;
use crate::predicate::{self, Predicate};
use crate::{
    Change, Record, Side, Transform, cast, extract, flatten, headers, insert, lineage, mask, outbox, rename, route,
    schema, table_router, timestamp, tombstone, unwrap,
};

/// The setting that selects the class.
pub(crate) const TYPE: &str = "type";
/// The setting that attaches a predicate to a transform.
pub(crate) const PREDICATE: &str = "predicate";
/// The setting that negates the predicate.
pub(crate) const NEGATE: &str = "negate";

/// A transform or predicate class.
#[derive(Clone, Copy, Debug)]
pub struct Class {
    /// The fully qualified Java class name.
    pub name: &'static str,
    /// The settings of the class.
    pub keys: &'static [Key],
    pub(crate) make: Make,
}

/// The constructor of a class. It records its errors in the reader, and may then return `None`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Make {
    Transform(fn(&Reader<'_>) -> Option<Box<dyn Transform>>),
    Change(Side, fn(&Reader<'_>) -> Option<Box<dyn Change>>),
    /// A transform of the key or value that also needs other parts of the record.
    Sided(Side, MakeSided),
    Predicate(fn(&Reader<'_>) -> Option<Predicate>),
}

type MakeSided = fn(&Reader<'_>, Side) -> Option<Box<dyn Transform>>;

impl Class {
    /// Returns whether the class is a predicate, as opposed to a transform.
    pub fn is_predicate(&self) -> bool {
        matches!(self.make, Make::Predicate(_))
    }
}

macro_rules! class {
    ($name:literal, $keys:expr, $make:expr) => {
        Class { name: concat!("org.apache.kafka.connect.transforms.", $name), keys: $keys, make: $make }
    };
}

/// All supported transform and predicate classes.
pub const CLASSES: &[Class] = &[
    class!("Cast$Key", cast::KEYS, Make::Change(Side::Key, cast::cast)),
    class!("Cast$Value", cast::KEYS, Make::Change(Side::Value, cast::cast)),
    class!("DropHeaders", headers::DROP_KEYS, Make::Transform(headers::drop_headers)),
    class!("ExtractField$Key", extract::EXTRACT_KEYS, Make::Change(Side::Key, extract::extract_field)),
    class!("ExtractField$Value", extract::EXTRACT_KEYS, Make::Change(Side::Value, extract::extract_field)),
    class!("Filter", &[], Make::Transform(predicate::filter)),
    class!("Flatten$Key", flatten::KEYS, Make::Change(Side::Key, flatten::flatten)),
    class!("Flatten$Value", flatten::KEYS, Make::Change(Side::Value, flatten::flatten)),
    class!("HeaderFrom$Key", headers::FROM_KEYS, Make::Sided(Side::Key, headers::header_from)),
    class!("HeaderFrom$Value", headers::FROM_KEYS, Make::Sided(Side::Value, headers::header_from)),
    class!("HoistField$Key", extract::HOIST_KEYS, Make::Change(Side::Key, extract::hoist_field)),
    class!("HoistField$Value", extract::HOIST_KEYS, Make::Change(Side::Value, extract::hoist_field)),
    class!("InsertField$Key", insert::KEYS, Make::Sided(Side::Key, insert::insert_field)),
    class!("InsertField$Value", insert::KEYS, Make::Sided(Side::Value, insert::insert_field)),
    class!("InsertHeader", headers::INSERT_KEYS, Make::Transform(headers::insert_header)),
    class!("MaskField$Key", mask::KEYS, Make::Change(Side::Key, mask::mask_field)),
    class!("MaskField$Value", mask::KEYS, Make::Change(Side::Value, mask::mask_field)),
    class!("RegexRouter", route::REGEX_KEYS, Make::Transform(route::regex_router)),
    class!("ReplaceField$Key", rename::KEYS, Make::Change(Side::Key, rename::replace_field)),
    class!("ReplaceField$Value", rename::KEYS, Make::Change(Side::Value, rename::replace_field)),
    class!("SetSchemaMetadata$Key", schema::KEYS, Make::Change(Side::Key, schema::set_schema_metadata)),
    class!("SetSchemaMetadata$Value", schema::KEYS, Make::Change(Side::Value, schema::set_schema_metadata)),
    class!("TimestampConverter$Key", timestamp::KEYS, Make::Change(Side::Key, timestamp::timestamp_converter)),
    class!("TimestampConverter$Value", timestamp::KEYS, Make::Change(Side::Value, timestamp::timestamp_converter)),
    class!("TimestampRouter", route::TIMESTAMP_KEYS, Make::Transform(route::timestamp_router)),
    class!("ValueToKey", extract::KEY_KEYS, Make::Transform(extract::value_to_key)),
    class!("predicates.HasHeaderKey", predicate::HEADER_KEYS, Make::Predicate(predicate::has_header_key)),
    class!("predicates.RecordIsTombstone", &[], Make::Predicate(predicate::record_is_tombstone)),
    class!("predicates.TopicNameMatches", predicate::TOPIC_KEYS, Make::Predicate(predicate::topic_name_matches)),
    Class {
        name: "io.debezium.transforms.ExtractNewRecordState",
        keys: unwrap::KEYS,
        make: Make::Transform(unwrap::extract_new_record_state),
    },
    Class {
        name: "io.debezium.transforms.ByLogicalTableRouter",
        keys: table_router::TABLE_KEYS,
        make: Make::Transform(table_router::table_router),
    },
    Class {
        name: "io.debezium.transforms.ToLogicalTopicRouter",
        keys: table_router::TOPIC_KEYS,
        make: Make::Transform(table_router::table_router),
    },
    Class {
        name: "io.debezium.transforms.openlineage.OpenLineage",
        keys: &[],
        make: Make::Transform(lineage::open_lineage),
    },
    Class {
        name: "io.debezium.transforms.outbox.EventRouter",
        keys: outbox::KEYS,
        make: Make::Transform(outbox::event_router),
    },
    Class {
        name: "io.confluent.connect.transforms.TombstoneHandler",
        keys: tombstone::KEYS,
        make: Make::Transform(tombstone::tombstone_handler),
    },
];

/// Instantiates a transform from its settings.
pub(crate) fn make(class: &Class, settings: &Reader<'_>) -> Option<Box<dyn Transform>> {
    match class.make {
        Make::Transform(make) => make(settings),
        Make::Sided(side, make) => make(settings, side),
        Make::Change(side, make) => Some(Box::new(SideTransform { side, change: make(settings)? })),
        Make::Predicate(_) => {
            settings.reject(TYPE, "is a predicate: list it under predicates");
            None
        }
    }
}

/// Applies a [`Change`] to the key or the value of each record.
#[derive(Debug)]
struct SideTransform {
    side: Side,
    change: Box<dyn Change>,
}

impl Transform for SideTransform {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>, String> {
        let datum = record.side(self.side);
        *datum = self.change.change(std::mem::take(datum))?;
        Ok(Some(record))
    }

    fn check(&mut self, record: &Record) -> Result<(), NearMiss> {
        let datum = if self.side == Side::Key { &record.key } else { &record.value };
        self.change.hidden().map_or(Ok(()), |hidden| hidden.check(&datum.value))
    }

    fn take_warning(&mut self) -> Option<String> {
        self.change.hidden()?.take_warning()
    }

    fn hides_data(&mut self) -> bool {
        self.change.hidden().is_some()
    }
}
