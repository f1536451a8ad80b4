//! The source that makes records up.

use tidelog_connect::builtin::{ConnectorIo, File, Next};
use tidelog_connect::{ConnectorConfig, Settings};
use tidelog_providers::Providers;
use tidelog_rest::HttpClient;
use tidelog_spi::contract::{FromConnector, SourceOffset, SourcePartition, SourceRecord, ToConnector};
use tidelog_spi::json;

struct Nothing;

impl ConnectorIo for Nothing {
    fn file(&mut self) -> &mut dyn File {
        panic!("it has no file")
    }

    fn web(&mut self) -> &mut dyn HttpClient {
        panic!("it asks nobody")
    }
}

/// All records that it has from there on, and how it ended.
fn made(settings: &str, offsets: Vec<(SourcePartition, SourceOffset)>) -> (Vec<SourceRecord>, Next) {
    let settings = format!("name=d\nconnector.class=DatagenSource\nkafka.topic=t\n{settings}");
    let config = ConnectorConfig::read(&Settings::read(&settings).expect("settings"), &Providers::default())
        .expect("a connector")
        .0;
    let (mut source, mut said) = (config.builtin.start(), Vec::new());
    let mut told = vec![
        ToConnector::Open { offsets, is_exactly_once: false },
        ToConnector::Credit { records: 10_000, bytes: 1 << 30 },
    ];
    let mut rests = 0;
    let end = loop {
        match source.step(&mut Nothing, std::mem::take(&mut told), &mut said) {
            Next::Work => {}
            // It makes the first record after a rest.
            Next::Look(_) if rests == 0 => rests = 1,
            end => break end,
        }
    };
    let records = said.into_iter().filter_map(|said| match said {
        FromConnector::Batch { records, .. } => Some(records),
        _ => None,
    });
    (records.flatten().collect(), end)
}

#[test]
fn it_goes_on_where_it_was_with_the_same_records() {
    let endless = "max.interval=0\niterations=2500";
    let (all, end) = made(endless, Vec::new());
    assert_eq!((all.len(), end), (2_500, Next::Listen));
    let at = &all[1_233];
    let offset = at.offset.as_deref().expect("each has a position").clone();
    let (rest, _) = made(endless, vec![((*at.source).clone(), offset)]);
    assert_eq!(rest, all[1_234..]);
}

#[test]
fn each_theme_has_its_fields() {
    for (theme, field) in [("users", "registertime"), ("pageviews", "pageid"), ("orders", "itemid")] {
        let (records, end) = made(&format!("quickstart={theme}"), Vec::new());
        assert!(matches!(end, Next::Look(_)), "it rests between two");
        let mut text = Vec::new();
        json::write(&records[0].value.value, records[0].value.schema.as_deref(), &mut text).expect("a record is JSON");
        assert!(String::from_utf8_lossy(&text).contains(field), "{text:?}");
    }
}

#[test]
fn key_field_and_negative_numbers_mean_what_they_do_in_the_original() {
    let (records, _) = made("max.interval=0\niterations=-1\nrandom.seed=-5\nschema.keyfield=regionid", Vec::new());
    let mut key = Vec::new();
    records[0].key.value.write_text(&mut key);
    assert!(records.len() == 10_000 && key.starts_with(b"Region_"), "{key:?}");
}

#[test]
fn custom_schema_and_unknown_key_field_are_rejected() {
    for key in ["schema.string", "schema.filename", "schema.keyfield"] {
        let settings = Settings::read(&format!("name=d\nconnector.class=Datagen\nkafka.topic=t\n{key}=x"));
        let why = ConnectorConfig::read(&settings.expect("settings"), &Providers::default()).expect_err(key);
        assert!(why.contains(key), "{why}");
    }
}
