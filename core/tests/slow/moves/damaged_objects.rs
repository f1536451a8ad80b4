//! Objects that are damaged at rest replace no local copy, and are reported if they were the last one.

use tidelog_broker::object_store::{StoreCommand, StoreHealth};
use tidelog_protocol::id::Offset;
use tidelog_protocol::kafka::ErrorCode;

use super::support::Fixture;
use super::tiered::{ENABLE, RECORDS, with_store};
use crate::support::test_cluster::ONE;

const DROP: (&str, &str) = ("local.retention.bytes", "4000");

impl Fixture {
    /// Starts a broker that has uploaded its segments, and still has them.
    fn uploaded() -> Self {
        let mut fixture = Self::empty(1, with_store);
        fixture.create("t", &[&[1]]);
        assert_eq!(fixture.alter("t", &[ENABLE]), Ok(()));
        fixture.write(RECORDS);
        fixture.pass(1_000);
        fixture
    }

    fn chunk(&self, nth: usize) -> String {
        self.cluster.store.objects.keys().filter(|name| name.ends_with(".chunk")).nth(nth).unwrap().clone()
    }

    fn flip_last_bit(&mut self, name: &str) {
        let object = self.cluster.store.objects.get_mut(name).unwrap();
        let mut bytes = object.to_vec();
        *bytes.last_mut().unwrap() ^= 1;
        *object = bytes.into();
    }

    fn problem(&mut self) -> String {
        self.cluster.members().remove(0).problem
    }
}

#[test]
fn damaged_chunk_is_uploaded_again_before_its_segment_is_dropped() {
    for nth in [0, 1, 3] {
        let mut fixture = Fixture::uploaded();
        let name = fixture.chunk(nth);
        let intact = fixture.cluster.store.objects[&name].clone();
        fixture.flip_last_bit(&name);
        assert_eq!(fixture.alter("t", &[DROP]), Ok(()));
        fixture.until_remote(1);
        assert_eq!(fixture.cluster.store.objects[&name], intact);
        fixture.fill_cache();
        assert!(fixture.read().0 == fixture.written);
    }
}

#[test]
fn store_that_keeps_damaging_a_chunk_gets_it_ever_more_rarely() {
    let mut fixture = Fixture::uploaded();
    let name = fixture.chunk(0);
    let intact = fixture.cluster.store.objects[&name].clone();
    fixture.flip_last_bit(&name);
    assert_eq!(fixture.alter("t", &[DROP]), Ok(()));
    let mut uploads = 0;
    for _ in 0..200 {
        if fixture.cluster.store.objects[&name] == intact {
            uploads += 1;
            fixture.flip_last_bit(&name);
        }
        fixture.pass(100);
    }
    // The first pause lasts 0.4 seconds.
    assert_eq!(uploads, 6);
    assert_eq!(fixture.tiers(1).unwrap().local_start, Offset(0));
    let (health, reason) = fixture.store_status(1);
    assert!(health == StoreHealth::Failing && reason.contains("t-0 keeps its local segments"), "{reason}");
    assert_eq!(fixture.problem(), "", "all records can be read");
    fixture.flip_last_bit(&name);
    fixture.until_remote(1);
    fixture.until_store(StoreHealth::Usable);
}

#[test]
fn segments_stay_local_while_their_chunks_cannot_be_read_back() {
    let mut fixture = Fixture::uploaded();
    fixture.cluster.store.refuses = |_, it| matches!(it, StoreCommand::Get { name, .. } if name.ends_with(".chunk"));
    assert_eq!(fixture.alter("t", &[DROP]), Ok(()));
    fixture.until_store(StoreHealth::Failing);
    assert_eq!(fixture.tiers(1).unwrap().local_start, Offset(0));
    fixture.cluster.store.refuses = |_, _| false;
    fixture.until_remote(1);
}

#[test]
fn unreadable_records_are_a_problem_until_they_return_or_are_deleted() {
    for is_put_back in [true, false] {
        let mut fixture = Fixture::tiered(1, &[1], |_| {});
        let name = fixture.chunk(0);
        fixture.flip_last_bit(&name);
        let conn = fixture.cluster.connect_to(ONE);
        let errors: Vec<i16> = (0..4).map(|at| fixture.cluster.fetch(ONE, conn, "t", at, 1_000).error_code).collect();
        assert!(errors.contains(&ErrorCode::KafkaStorageError.code()), "{errors:?}");
        // The consumer has given up long ago.
        fixture.pass(8_000);
        let problem = fixture.problem();
        assert!(problem.contains("an object with offsets 0 to ") && problem.contains(" of t-0 "), "{problem}");
        assert_eq!(fixture.cluster.waiting_for(ONE), "", "the broker stays ready");
        if is_put_back {
            fixture.flip_last_bit(&name);
        } else {
            fixture.cluster.delete_records(ONE, conn, 10);
        }
        fixture.until("the problem ends", |it| it.problem().is_empty());
    }
}
