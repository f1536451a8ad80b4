//! The checker of compacted topics.

use tidelog_properties::Tables;
use tidelog_properties::violation::kinds;

/// Acknowledges versions 1 and 2 of a key, then checks a read that returns the versions in `seen`.
fn check(deletes: bool, seen: &[u64], in_time: bool) -> Vec<&'static str> {
    let mut tables = Tables::default();
    for version in [1, 2] {
        tables.sent("key", version, deletes && version == 2);
        tables.acked("key", version, Some(version as i64));
    }
    tables.read_begins(7);
    seen.iter().for_each(|version| tables.seen(7, "key", *version, *version as i64));
    tables.read_ends(7, in_time);
    kinds(&tables.violations())
}

#[test]
fn last_value_of_each_key_must_be_read() {
    assert_eq!(check(false, &[1, 2], true), [""; 0]);
    assert_eq!(check(false, &[2], true), [""; 0]);
    assert_eq!(check(false, &[1], true), ["lost-key"]);
    assert_eq!(check(false, &[1], false), ["lost-key"], "a slow reader must see the last value too");
    assert_eq!(check(false, &[], true), ["lost-key"]);
    assert_eq!(check(false, &[2, 1], true), ["lost-key", "table-disorder"]);
    assert_eq!(check(false, &[2, 3], true), ["table-disorder"], "version 3 was never written");
}

#[test]
fn timely_reader_must_see_tombstones() {
    assert_eq!(check(true, &[1, 2], true), [""; 0]);
    assert_eq!(check(true, &[], true), [""; 0], "the key was compacted away");
    assert_eq!(check(true, &[1], true), ["undeleted-key"]);
    assert_eq!(check(true, &[1], false), [""; 0]);
}

#[test]
fn only_tombstones_have_null_values() {
    for (deletes, is_null) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut tables = Tables::default();
        tables.sent("key", 1, deletes);
        tables.check_value("key", 1, is_null);
        assert_eq!(kinds(&tables.violations()).contains(&"wrong-tombstone"), deletes != is_null);
    }
}

#[test]
fn clock_jump_excuses_missed_tombstones() {
    let mut tables = Tables::default();
    tables.sent("key", 1, false);
    tables.sent("key", 2, true);
    tables.acked("key", 2, Some(2));
    for (leaps, kinds_found) in [(true, 0), (false, 1)] {
        tables.read_begins(7);
        if leaps {
            tables.clock_leaps();
        }
        tables.seen(7, "key", 1, 1);
        tables.read_ends(7, true);
        assert_eq!(tables.violations().len(), kinds_found);
    }
}

#[test]
fn deleted_records_are_neither_required_nor_allowed() {
    let with_record_at_offset_1 = || {
        let mut tables = Tables::default();
        tables.sent("key", 1, false);
        tables.acked("key", 1, Some(1));
        tables.deletes(1);
        tables
    };
    let mut tables = with_record_at_offset_1();
    tables.read_begins(7);
    tables.read_ends(7, true);
    assert_eq!(kinds(&tables.violations()), ["lost-key"], "records from offset 1 on are kept");

    let mut tables = with_record_at_offset_1();
    tables.read_begins(7);
    tables.deletes(2);
    tables.read_ends(7, true);
    tables.read_begins(7);
    tables.seen(7, "key", 1, 1);
    tables.read_ends(7, true);
    assert_eq!(kinds(&tables.violations()), [""; 0], "the deletion has not been acknowledged yet");
    tables.deleted(2);
    tables.read_begins(7);
    tables.seen(7, "key", 1, 1);
    assert_eq!(kinds(&tables.violations()), ["deleted-record"]);
}
