//! A setting that is meant to remove or mask data takes effect, is rejected, or stops at a near miss.

use std::collections::BTreeMap;

use tidelog_config::Reader;
use tidelog_spi::json::{self, Envelope, Style};
use tidelog_spi::{Datum, Value};
use tidelog_transforms::{Record, Transforms};

/// Reads `KEY=VALUE` lines. A key that starts with a dot belongs to the one transform in the chain.
pub(crate) fn chain(lines: &str) -> Result<Transforms, String> {
    let entries = lines.lines().filter_map(|line| line.split_once('='));
    let full = |key: &str| if key.starts_with('.') { format!("transforms.a{key}") } else { key.to_owned() };
    let mut settings = BTreeMap::from([("transforms".to_owned(), "a".to_owned())]);
    settings.extend(entries.map(|(key, value)| (full(key), value.to_owned())));
    let settings = Reader::new(settings.iter().map(|(key, value)| (key.as_str(), value.as_str())));
    Ok(settings.finish(Transforms::parse(&settings).0)?)
}

pub(crate) fn as_json(datum: &Datum) -> String {
    let mut out = Vec::new();
    json::write(&datum.value, datum.schema.as_deref(), &mut out).expect("the value fits its schema");
    String::from_utf8(out).expect("JSON is text")
}

fn schemaless(text: &'static str) -> Datum {
    Datum { schema: None, value: json::read(&text.into()).expect("JSON") }
}

/// Returns the transformed value and the warnings.
fn apply(lines: &str, value: Datum) -> (String, Vec<String>) {
    let mut transforms = chain(lines).expect(lines);
    let record = Record { topic: "shop.cards".into(), value, ..Record::default() };
    let value = transforms.apply(record).expect(lines).map(|record| as_json(&record.value));
    (value.unwrap_or_default(), transforms.take_warnings())
}

#[test]
fn former_names_of_the_field_lists_apply() {
    for list in [".blacklist=card", ".whitelist=id", ".exclude=\n.blacklist=card"] {
        let result = apply(&format!(".type=ReplaceField$Value\n{list}"), schemaless(r#"{"id":1,"card":"4111"}"#));
        assert_eq!(result, (r#"{"id":1}"#.to_owned(), vec![]));
    }
}

#[test]
fn nested_fields_are_hidden_without_a_schema() {
    let order = || schemaless(r#"{"payer":{"card":"4111","id":1},"items":[{"code":"x"},{"n":2}]}"#);
    let removed = apply(".type=ReplaceField$Value\n.exclude=payer.card,items.code", order());
    assert_eq!(removed, (r#"{"payer":{"id":1},"items":[{},{"n":2}]}"#.to_owned(), vec![]));
    let masked = apply(".type=MaskField$Value\n.fields=payer.card,items.code\n.field.syntax.version=V2", order());
    assert_eq!(masked, (r#"{"payer":{"card":"","id":1},"items":[{"code":""},{"n":2}]}"#.to_owned(), vec![]));
}

#[test]
fn column_is_hidden_in_both_rows_of_a_change_event() {
    let row =
        r#""type":"struct","optional":true,"fields":[{"field":"id","type":"int32"},{"field":"card","type":"string"}]"#;
    let schema = format!(
        r#"{{"type":"struct","fields":[{{"field":"before",{row}}},{{"field":"after",{row}}},{{"field":"op","type":"string"}}]}}"#
    );
    for before in ["null", r#"{"id":1,"card":"4111"}"#] {
        let text = format!(
            r#"{{"schema":{schema},"payload":{{"before":{before},"after":{{"id":1,"card":"4111"}},"op":"u"}}}}"#
        );
        let event = Envelope::new(Style::default()).read(&text.into()).expect("a change event");
        for (lines, after) in [
            (".type=ReplaceField$Value\n.exclude=card", r#""after":{"id":1}"#),
            (".type=MaskField$Value\n.fields=card", r#""after":{"id":1,"card":""}"#),
        ] {
            let (value, warnings) = apply(lines, event.clone());
            assert!(value.contains(after) && !value.contains("4111") && warnings.is_empty(), "{value} {warnings:?}");
        }
    }
}

#[test]
fn setting_that_matches_nothing_causes_a_warning() {
    let guarded = ".type=Filter\n.predicate=p\npredicates=p\npredicates.p.type=TopicNameMatches";
    for (lines, warning) in [
        (".type=ReplaceField$Value\n.exclude=iban", "\"iban\""),
        (&format!("{guarded}\npredicates.p.pattern=cards"), "matches only a part"),
        (".type=Filter", "drops every record"),
    ] {
        let (_, warnings) = apply(lines, schemaless(r#"{"card":"4111"}"#));
        assert!(matches!(&warnings[..], [it] if it.contains(warning)), "{lines}: {warnings:?}");
    }
}

/// Returns the message if the record must stop the task.
fn exposure(lines: &str, record: Record) -> Option<String> {
    let failed = chain(lines).expect(lines).apply(record).err()?;
    assert!(failed.exposes_data, "{failed}");
    Some(failed.why)
}

#[test]
fn near_miss_of_a_hidden_field_stops_unless_it_is_kept() {
    for (name, value, found) in [
        ("CARD", r#"{"card":"4111"}"#, "card"),
        ("crad", r#"{"card":"4111"}"#, "card"),
        ("tax_id", r#"{"tax_id":"1","taxId":"1"}"#, "taxId"),
        ("card", r#"{"payers":[{"card":"4111"}]}"#, "payers.card"),
        ("payer.card", r#"{"payr":{"card":"4111"}}"#, "payr.card"),
        ("payer.card", r#"{"payer_card":"4111"}"#, "payer_card"),
        ("email", r#"{"op":"c","after":{"e_mail":"a"}}"#, "e_mail"),
    ] {
        for setting in [".type=ReplaceField$Value\n.exclude", ".type=MaskField$Value\n.fields"] {
            let record = Record { value: schemaless(value), ..Record::default() };
            let why = exposure(&format!("{setting}={name}"), record.clone()).expect(value);
            assert!(why.contains(&format!("the field {found:?}")), "{why}");
            assert_eq!(exposure(&format!("{setting}={name}\n.tidelog.keep={found}"), record), None);
        }
    }
}

#[test]
fn record_without_a_near_miss_passes() {
    for (settings, value) in [
        ("card", r#"{"id":1}"#),
        ("ip", r#"{"id":1}"#),
        ("line1", r#"{"line1":"a","line2":"b"}"#),
        ("card,Card", r#"{"Card":"4111"}"#),
        ("card,payer", r#"{"payer":{"card":"4111"}}"#),
        ("card\n.include=id", r#"{"id":1,"Card":"4111"}"#),
        ("name", r#"{"op":"c","after":{"id":1},"source":{"name":"shop"}}"#),
    ] {
        let record = Record { value: schemaless(value), ..Record::default() };
        assert_eq!(exposure(&format!(".type=ReplaceField$Value\n.exclude={settings}"), record), None);
    }
}

#[test]
fn near_miss_of_a_dropped_header_stops() {
    for (header, stops) in [("authorization", true), ("Authorisation", true), ("Authorization", false), ("id", false)] {
        let record = Record { headers: vec![(header.to_owned(), Datum::default())], ..Record::default() };
        assert_eq!(exposure(".type=DropHeaders\n.headers=Authorization", record).is_some(), stops, "{header}");
    }
}

#[test]
fn predicate_that_matches_a_part_of_the_topic_does_not_bypass_a_mask() {
    let guarded = ".type=MaskField$Value\n.fields=card\n.predicate=p\npredicates=p\npredicates.p.type=TopicNameMatches";
    for (pattern, stops) in [("cards", true), ("^cards$", false), ("orders", false), (".*cards", false)] {
        let record = Record { topic: "shop.cards".into(), value: schemaless(r#"{"card":"1"}"#), ..Record::default() };
        assert_eq!(exposure(&format!("{guarded}\npredicates.p.pattern={pattern}"), record).is_some(), stops);
    }
}

#[test]
fn setting_that_would_be_ignored_is_rejected() {
    let tombstones = "predicates=p\npredicates.p.type=RecordIsTombstone";
    for (lines, key) in [
        (".type=ReplaceField$Value\n.excludes=card", "did you mean transforms.a.exclude?"),
        (".type=ReplaceField$Value\n.fields=card", "transforms.a.fields"),
        (".type=ReplaceField$Value\n.include=id\n.whitelist=card", "transforms.a.whitelist"),
        (".type=ReplaceField$Value\ntransforms.b.exclude=card", "transforms.b.exclude"),
        (".type=Flatten$Value\n.blacklist=card", "transforms.a.blacklist"),
        (".type=Flatten$Value\ntransforms.b.type=MaskField$Value", "transforms.b.type"),
        (".type=Filter\n.filter.condition=$[?(@.card)]", "transforms.a.filter.condition"),
        (&format!(".type=Flatten$Value\n.predicates=p\n{tombstones}"), "transforms.a.predicates"),
        (&format!(".type=Filter\n.predicate=p\n{tombstones}\npredicates.p.negate=true"), "predicates.p.negate"),
    ] {
        let error = chain(lines).expect_err(lines);
        assert!(error.contains(key), "{error}");
    }
    assert!(chain(".type=Flatten$Value\n.colour=red\ntransforms.b.type=RegexRouter").is_ok());
}

#[test]
fn excluded_field_does_not_return_under_a_new_name() {
    let fields = r#"[{"field":"id","type":"string"},{"field":"card","type":"string"}]"#;
    let text = format!(r#"{{"schema":{{"type":"struct","fields":{fields}}},"payload":{{"id":"1","card":"4111"}}}}"#);
    let row = Envelope::new(Style::default()).read(&text.into()).expect("a row");
    assert_eq!(apply(".type=ReplaceField$Value\n.exclude=card\n.renames=card:id", row).0, r#"{"id":"1"}"#);
}

#[test]
fn tombstone_handler_drops_or_rejects_only_tombstones() {
    for (behavior, is_ok, warnings) in [("", true, 1), (".behavior=ignore", true, 0), (".behavior=fail", false, 0)] {
        let mut transforms = chain(&format!(".type=TombstoneHandler\n{behavior}")).expect(behavior);
        let record = Record { value: Datum { schema: None, value: Value::Int8(1) }, ..Record::default() };
        assert_eq!(transforms.apply(record.clone()), Ok(Some(record)));
        assert_eq!(transforms.apply(Record::default()).ok(), is_ok.then_some(None));
        assert_eq!(transforms.take_warnings().len(), warnings);
    }
}
