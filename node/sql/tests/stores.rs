//! The local stores behave like a map, and a damaged one can be replaced.

use std::fs;

use bytes::Bytes;
use tidelog_service::memory::{self, MemoryBudget, Process};
use tidelog_sql::engine::{Change, MemoryStore, Store};
use tidelog_sql_connect::LocalStore as _;
use tidelog_sql_server::store::StateDir;
use tidelog_testkit::Scratch;

fn put(key: u8, value: &[u8]) -> Change {
    (vec![key].into(), Some(Bytes::copy_from_slice(value)))
}

fn contents(store: &mut dyn Store) -> Vec<(Bytes, Bytes)> {
    store.scan(&[], &[u8::MAX], usize::MAX).unwrap()
}

#[test]
fn persistent_store_keeps_its_writes() {
    let scratch = Scratch::new();
    let dir = StateDir::open(&scratch.join("state")).unwrap();
    let mut store = dir.persistent("q-1");
    assert_eq!(store.get(&[1]), Ok(None));
    store.write(&[put(3, b"c"), put(1, b"a"), put(2, b"b"), put(4, b""), put(1, b"A")]).unwrap();
    store.write(&[(vec![2].into(), None)]).unwrap();
    drop(store);
    let mut store = dir.persistent("q-1");
    assert_eq!(store.get(&[4]), Ok(Some(Bytes::new())));
    assert_eq!(store.scan(&[1], &[4], 9), Ok(vec![(vec![1].into(), "A".into()), (vec![3].into(), "c".into())]));
    assert_eq!(store.scan(&[2], &[9], 1), Ok(vec![(vec![3].into(), "c".into())]));
    assert_eq!(store.scan(&[4], &[1], 9), Ok(Vec::new()));
}

#[test]
fn damaged_store_fails_until_it_is_cleared() {
    let scratch = Scratch::new();
    let dir = StateDir::open(scratch.path()).unwrap();
    let path = scratch.join("q-1.redb");
    let damages: [fn(&mut Vec<u8>); 3] = [
        |file| file.truncate(file.len() / 3),
        |file| *file = b"not a database".to_vec(),
        |file| {
            let value = file.windows(7).position(|bytes| bytes == b"a value").unwrap();
            file[value] ^= 1;
        },
    ];
    for damage in damages {
        dir.persistent("q-1").write(&[put(1, b"a value")]).unwrap();
        let mut file = fs::read(&path).unwrap();
        damage(&mut file);
        fs::write(&path, file).unwrap();
        let mut store = dir.persistent("q-1");
        assert!(store.get(&[1]).is_err());
        store.clear().unwrap();
        assert_eq!(contents(&mut store), []);
    }
}

#[test]
fn former_task_cannot_write_to_a_cleared_store() {
    let scratch = Scratch::new();
    let dir = StateDir::open(scratch.path()).unwrap();
    let mut former = dir.persistent("q-1");
    former.write(&[put(1, b"old")]).unwrap();
    dir.persistent("q-1").clear().unwrap();
    former.write(&[put(2, b"late")]).unwrap();
    assert_eq!(contents(&mut dir.persistent("q-1")), []);
}

#[test]
fn temporary_store_outgrows_memory_without_leaving_a_file() {
    let scratch = Scratch::new();
    let mut store = StateDir::open(scratch.path()).unwrap().temporary();
    let mut model = MemoryStore::default();
    for key in 0..6 {
        let changes = [put(key, &vec![key; 1 << 20]), (vec![key / 2].into(), None)];
        store.write(&changes).unwrap();
        model.write(&changes).unwrap();
        assert!(contents(&mut store) == contents(&mut model), "after key {key}");
    }
    assert_eq!(fs::read_dir(scratch.path()).unwrap().count(), 0);
}

#[test]
fn caches_of_many_queries_share_the_memory_of_the_clients() {
    const MIB: usize = 1 << 20;
    memory::configure(Process::Node, MemoryBudget::read(Some("2147483648")).unwrap());
    let share = memory::clients_limit_bytes() as usize;
    let scratch = Scratch::new();
    let dir = StateDir::open(scratch.path()).unwrap();
    let mut stores = Vec::from_iter((0..32).map(|number| dir.persistent(&format!("q-{number}"))));
    for store in &mut stores {
        assert_eq!(store.get(&[1]), Ok(None));
    }
    // The stores of the other tests count too.
    let files = memory::clients_used_bytes() as usize;
    assert!((16 * MIB..share / 2).contains(&files), "{files}");

    // Each engine fills its cache to the limit, in turn.
    let mut sizes = [0; 32];
    for _ in 0..100 {
        for (store, size) in stores.iter_mut().zip(&mut sizes) {
            *size = store.cache_limit(*size);
            store.cache_limit(*size);
        }
    }
    let rows: usize = sizes.iter().sum();
    assert!(rows <= share * 3 / 8 && rows <= memory::clients_used_bytes() as usize, "{sizes:?}");
    assert!(sizes.iter().all(|size| *size >= MIB), "{sizes:?}");
    stores.truncate(1);
    assert_eq!(stores[0].cache_limit(0), share * 3 / 16);
}

#[test]
fn store_that_lost_pages_in_a_power_loss_has_a_whole_write_or_fails() {
    let scratch = Scratch::new();
    let dir = StateDir::open(scratch.path()).unwrap();
    let mut store = dir.persistent("q-1");
    let row = |key: u16, value| (Bytes::from(key.to_be_bytes().to_vec()), Bytes::from(vec![value; 50]));
    let writes = [1, 2].map(|value| Vec::from_iter((0..600).map(|key| row(key, value))));
    let [old, new] = writes.clone().map(|rows| {
        store.write(&Vec::from_iter(rows.into_iter().map(|(key, value)| (key, Some(value))))).unwrap();
        fs::read(scratch.join("q-1.redb")).unwrap()
    });
    // Returns the index of the write that the file holds, or `None` if the store fails.
    let recover = |file: &[u8]| {
        fs::write(scratch.join("q-2.redb"), file).unwrap();
        let rows = dir.persistent("q-2").scan(&[], &[u8::MAX], usize::MAX).ok()?;
        Some(writes.iter().position(|write| *write == rows).expect("the rows must be those of one whole write"))
    };
    // Returns the outcome for each page of the last write's file that still has its content from `before`.
    let lose_pages = |mut before: Vec<u8>| {
        before.resize(new.len(), 0);
        let pages = (0..new.len()).step_by(4_096).map(|start| start..start + 4_096);
        let changed = pages.filter(|page| before[page.clone()] != new[page.clone()]);
        Vec::from_iter(changed.map(|lost| {
            let mut file = new.clone();
            file[lost.clone()].copy_from_slice(&before[lost]);
            recover(&file)
        }))
    };
    assert_eq!(recover(&new), Some(1), "a store that has lost nothing has the last write");

    // A write leaves the pages of the one before it alone, so the store has no reason to fail.
    let outcomes = lose_pages(old);
    assert!(!outcomes.contains(&None), "a store failed, so its rows were not checked: {outcomes:?}");
    assert!(outcomes.contains(&Some(0)), "no lost page was needed by the last write: {outcomes:?}");

    // No write is synced, so a page that both need can be lost too.
    assert!(lose_pages(Vec::new()).contains(&None));
}
