//! The uploads, reads and deletions of remote segments, on whole brokers.

use bytes::Bytes;
use tidelog_broker::object_store::StoreCommand;
use tidelog_client::OffsetSpec;
use tidelog_client::scan::{Scan, Selection};
use tidelog_protocol::id::{NodeId, Offset};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::{AbortedTransaction, PartitionData};

use super::support::{Fixture, RECORD_BYTES};
use super::tiered::{ENABLE, FETCH_WAIT, RECORDS, with_store};
use crate::support::requests::{self, batch};
use crate::support::test_cluster::ONE;
use crate::transactions::support as transactions;

impl Fixture {
    fn fetch(&mut self, offset: i64, max_wait_ms: i32) -> PartitionData {
        let conn = self.cluster.connect_to(ONE);
        self.cluster.fetch(ONE, conn, "t", offset, max_wait_ms)
    }

    fn names_ending_in(&self, suffix: &str) -> Vec<String> {
        self.cluster.store.objects.keys().filter(|name| name.ends_with(suffix)).cloned().collect()
    }
}

fn size(data: &PartitionData) -> usize {
    data.records.iter().flat_map(|records| &records.0).map(Bytes::len).sum()
}

#[test]
fn slow_store_delays_only_the_remote_records() {
    let mut fixture = Fixture::tiered(1, &[1], |_| {});
    fixture.cluster.store.holds = |_, _| true;
    let waiting = fixture.fetch(0, 100);
    assert_eq!((waiting.error_code, size(&waiting), waiting.log_start_offset), (0, 0, 0));
    fixture.write(RECORDS);
    assert!(size(&fixture.fetch(RECORDS as i64, 0)) > 0);
    fixture.cluster.release_store_commands();
    assert!(size(&fixture.fetch(0, 100)) > 0);
}

#[test]
fn fetch_waits_for_the_store_as_long_as_the_broker_config_says() {
    let mut fixture = Fixture::tiered(1, &[1], |_| {});
    fixture.cluster.store.holds = |_, _| true;
    for (offset, config, expected_ms) in [(0, None, 500), (1, Some("2000"), 2_000)] {
        fixture.configure(FETCH_WAIT, config);
        let started = fixture.cluster.now.mono;
        assert_eq!(size(&fixture.fetch(offset, 100)), 0);
        let waited_ms = fixture.cluster.now.mono.since(started).as_millis();
        assert!((expected_ms..expected_ms + 200).contains(&waited_ms), "{waited_ms}");
    }
}

#[test]
fn scan_keeps_waiting_for_a_slow_store() {
    let mut fixture = Fixture::tiered(1, &[1], |_| {});
    fixture.cluster.store.holds = |_, _| true;
    let mut client = fixture.client();
    let mut scan = Scan::new(Selection::new("t", OffsetSpec::Earliest));
    while let Some(operation) = scan.next_operation() {
        scan.on_result(client.run(&mut fixture.cluster, operation)).unwrap();
    }
    let failures: Vec<_> = scan.failures().collect();
    assert!(format!("{failures:?}").contains("its object store may be slow"), "{failures:?}");
}

#[test]
fn damaged_or_missing_object_is_a_storage_error_until_it_returns() {
    for suffix in [".chunk", ".summary"] {
        let mut fixture = Fixture::tiered(1, &[1], |_| {});
        let intact = fixture.cluster.store.objects.clone();
        let damages: [fn(&Bytes) -> Option<Bytes>; 3] =
            [|_| None, |it| Some(it.slice(..9)), |it| Some([&it[..13], &[!it[13]], &it[14..]].concat().into())];
        for damage in damages {
            for name in fixture.names_ending_in(suffix) {
                fixture.cluster.store.objects.remove(&name);
                fixture.cluster.store.objects.extend(damage(&intact[&name]).map(|bytes| (name, bytes)));
            }
            assert_eq!(fixture.fetch(0, 1_000).error_code, ErrorCode::KafkaStorageError.code(), "{suffix}");
            fixture.cluster.store.objects = intact.clone();
            fixture.pass(200);
        }
        assert!(size(&fixture.fetch(0, 1_000)) > 0);
    }
}

#[test]
fn object_that_disappears_is_uploaded_again_before_its_segment_is_dropped() {
    for (suffix, remainder) in [(".chunk", None), (".summary", None), (".summary", Some(Bytes::from("short")))] {
        let mut fixture = Fixture::empty(1, with_store);
        fixture.create("t", &[&[1]]);
        assert_eq!(fixture.alter("t", &[ENABLE]), Ok(()));
        fixture.write(RECORDS);
        fixture.pass(1_000);
        let name = fixture.names_ending_in(suffix).remove(2);
        fixture.cluster.store.objects.remove(&name);
        fixture.cluster.store.objects.extend(remainder.map(|bytes| (name.clone(), bytes)));
        assert_eq!(fixture.alter("t", &[("local.retention.bytes", "4000")]), Ok(()));
        fixture.until_remote(1);
        assert!(fixture.cluster.has_note(&name), "{:?}", fixture.cluster.notes);
        fixture.fill_cache();
        assert!(fixture.read().0 == fixture.written);
    }
}

#[test]
fn segments_stay_local_while_most_voters_cannot_use_the_store() {
    let mut fixture = Fixture::empty(3, |cluster| {
        with_store(cluster);
        cluster.store.down_for.extend([NodeId(2), NodeId(3)]);
    });
    fixture.create("t", &[&[1, 2, 3]]);
    assert_eq!(fixture.alter("t", &[ENABLE, ("local.retention.bytes", "4000")]), Ok(()));
    fixture.write(RECORDS);
    fixture.pass(3_000);
    let tiers = fixture.tiers(1).unwrap();
    assert_eq!((tiers.pending_bytes, tiers.local_start), (0, Offset(0)));
    fixture.cluster.store.down_for.remove(&NodeId(2));
    fixture.until_remote(3);
}

#[test]
fn every_read_completes_with_a_cache_that_is_smaller_than_a_block() {
    let mut fixture = Fixture::tiered(1, &[1], |cluster| cluster.settings.store.as_mut().unwrap().cache_bytes = 1);
    fixture.cluster.store.holds = |_, command| matches!(command, StoreCommand::Get { .. });
    fixture.cluster.answers.clear();
    for offset in 0..12 {
        let conn = fixture.cluster.open(ONE, 500 + offset);
        fixture.cluster.send(ONE, conn, 12, &requests::fetch("t", offset as i64, 60_000));
    }
    assert_eq!(fixture.cluster.answers.len(), 0);
    fixture.cluster.release_store_commands();
    assert_eq!(fixture.cluster.answers.len(), 12);
    assert_eq!(fixture.metrics(1).store.cache_bytes, 0);
}

#[test]
fn abandoned_read_yields_a_full_cache_and_a_slow_reader_still_completes() {
    let mut fixture = Fixture::tiered(1, &[1], |cluster| cluster.settings.store.as_mut().unwrap().cache_bytes = 1);
    fixture.configure(FETCH_WAIT, Some("1"));
    fixture.cluster.store.holds = |_, _| true;
    assert_eq!(size(&fixture.fetch(0, 0)), 0);
    fixture.cluster.release_store_commands();
    assert!(size(&fixture.fetch(8, 500)) > 0, "the claim would last for 1,500 ms");
    let is_served = (0..10).any(|_| {
        for _ in 0..10 {
            fixture.fetch(8, 0);
            fixture.pass(50);
        }
        size(&fixture.fetch(0, 0)) > 0
    });
    assert!(is_served);
}

#[test]
fn read_outlasts_its_claim_on_a_download_that_exceeds_the_cache() {
    let mut fixture = Fixture::tiered(1, &[1], |cluster| cluster.settings.store.as_mut().unwrap().cache_bytes = 1);
    fixture.cluster.store.holds = |_, command| matches!(command, StoreCommand::Get { .. });
    let conn = fixture.cluster.connect_to(ONE);
    fixture.cluster.answers.clear();
    fixture.cluster.send(ONE, conn, 12, &requests::fetch("t", 0, 60_000));
    fixture.pass(3_000);
    assert_eq!(fixture.cluster.answers.len(), 0);
    fixture.cluster.release_store_commands();
    fixture.pass(500);
    assert_eq!(fixture.cluster.answers.len(), 1);
}

#[test]
fn seek_downloads_nothing_ahead_and_a_sequential_reader_does() {
    let mut fixture = Fixture::tiered(1, &[1], |_| {});
    let before = fixture.metrics(1).store;
    fixture.fetch(0, 1_000);
    let after_seek = fixture.metrics(1).store.downloaded_bytes - before.downloaded_bytes;
    assert!(after_seek < 4 * RECORD_BYTES as u64, "a segment has three records: {after_seek}");
    let mut next = 1;
    while next < 15 {
        // The later segments have been read ahead.
        if next >= 9 {
            fixture.cluster.store.holds = |_, _| true;
        }
        let records = size(&fixture.fetch(next, 1_000)) / RECORD_BYTES;
        fixture.cluster.release_store_commands();
        assert!(records > 0, "offset {next}");
        next += records as i64;
    }
    fixture.fill_cache();
    let downloaded = fixture.metrics(1).store.downloaded_bytes - before.downloaded_bytes;
    assert!(downloaded < before.remote_bytes * 11 / 10, "{downloaded} of {}", before.remote_bytes);
}

#[test]
fn sweep_deletes_whole_expired_segments_and_leaves_foreign_objects() {
    let mut fixture = Fixture::tiered(1, &[1], |_| {});
    let summaries = fixture.names_ending_in(".summary");
    let foreign = format!("{}.bak", summaries[0]);
    fixture.cluster.store.objects.insert(foreign.clone(), Bytes::new());
    let conn = fixture.cluster.connect_to(ONE);
    assert_eq!(fixture.cluster.delete_records(ONE, conn, 7), (ErrorCode::None, 7));
    fixture.pass(1_000);
    assert_eq!(fixture.names_ending_in(".summary"), summaries[2..]);
    assert_eq!(fixture.names_ending_in(".bak"), [foreign]);
    assert!(matches!(&fixture.names_ending_in("start")[..], [start] if start.ends_with("00007-0/start")));
    assert_eq!(fixture.fetch(6, 100).error_code, ErrorCode::OffsetOutOfRange.code());
    assert!(size(&fixture.fetch(7, 100)) > 0);
}

#[test]
fn sweep_frees_a_store_that_takes_no_more_objects() {
    let mut fixture = Fixture::tiered(1, &[1], |_| {});
    let summaries = fixture.names_ending_in(".summary");
    fixture.cluster.store.is_full = true;
    let conn = fixture.cluster.connect_to(ONE);
    assert_eq!(fixture.cluster.delete_records(ONE, conn, 7), (ErrorCode::None, 7));
    fixture.until("segments are deleted", |it| it.names_ending_in(".summary") == summaries[2..]);
    fixture.cluster.store.is_full = false;
    fixture.until("the start is marked", |it| it.names_ending_in("00007-0/start").len() == 1);
}

#[test]
fn idle_active_segment_is_uploaded_once_it_passes_the_local_retention() {
    let mut fixture = Fixture::empty(1, with_store);
    fixture.create("t", &[&[1]]);
    assert_eq!(fixture.alter("t", &[ENABLE, ("local.retention.ms", "100")]), Ok(()));
    fixture.write(1);
    fixture.until("the record is remote", |it| it.tiers(1).is_some_and(|tiers| tiers.local_start == Offset(1)));
    assert!(size(&fixture.fetch(0, 100)) > 0);
}

#[test]
fn searches_by_time_cover_both_tiers_and_ignore_deleted_records() {
    let mut fixture = Fixture::empty(1, with_store);
    fixture.create("t", &[&[1]]);
    assert_eq!(fixture.alter("t", &[ENABLE, ("local.retention.bytes", "4000")]), Ok(()));
    let times: [i64; 18] = [5, 90, 7, 3, 80, 9, 70, 70, 2, 1, 8, 6, 4, 4, 4, 60, 4, 50];
    let conn = fixture.cluster.connect_to(ONE);
    for time in times {
        fixture.cluster.produce(ONE, conn, "t", batch(None, &[&"x".repeat(RECORD_BYTES)], time));
    }
    fixture.until_remote(1);
    for start in [0, 2, 4, 5, 7, 8] {
        fixture.cluster.delete_records(ONE, conn, start);
        let first = |at_least: i64| (start..18).find(|offset| times[*offset as usize] >= at_least).unwrap_or(-1);
        for time in [0, 8, 55, 65, 75, 85, 95] {
            assert_eq!(fixture.list_offset(11, time, 1_000).offset, first(time), "{time} from {start}");
        }
        let largest = *times[start as usize..].iter().max().unwrap();
        assert_eq!(fixture.list_offset(11, -3, 1_000).offset, first(largest), "from {start}");
    }
}

#[test]
fn remote_read_lists_a_transaction_that_was_aborted_many_segments_later() {
    let mut fixture = transactions::Fixture::new(1, with_store);
    let conn = fixture.cluster.connect_to(ONE);
    for (name, value) in [ENABLE, ("local.retention.bytes", "4000")] {
        assert_eq!(fixture.cluster.set_config((ONE, conn), (2, "t"), (name, Some(value))), Ok(()));
    }
    let producer = fixture.init("a", false);
    fixture.write(producer, "t", 0, "aborted");
    let write_plain = |fixture: &mut transactions::Fixture| {
        for _ in 0..RECORDS {
            fixture.cluster.produce(ONE, conn, "t", batch(None, &[&"x".repeat(RECORD_BYTES)], 1));
        }
        fixture.pass(1_000);
        fixture.cluster.store.objects.keys().filter(|name| name.ends_with(".summary")).count()
    };
    assert_eq!(write_plain(&mut fixture), 0, "an open transaction holds back the uploads");
    fixture.end(producer, false).unwrap();
    assert!(write_plain(&mut fixture) > 10);
    fixture.cluster.store.holds = |_, _| true;
    assert_eq!(size(&fixture.fetch("t", 0, 1)), 0, "the offset is remote");
    fixture.cluster.release_store_commands();
    fixture.fetch("t", 0, 1);
    let aborted = AbortedTransaction { producer_id: producer.id, first_offset: 0 };
    assert_eq!(fixture.fetch("t", 0, 1).aborted_transactions, Some(vec![aborted]));
}
