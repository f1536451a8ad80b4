//! The folder and the settings. `node/connectors/tests/tiered_storage` tests real servers through a broker.

mod buckets;
mod stand_in;

use std::fs;
use std::os::unix::fs::MetadataExt as _;

use bytes::Bytes;
use tidelog_store::{Error, Store, StoreConfig};
use tidelog_testkit::Scratch;

fn parse(text: &str) -> Result<Option<StoreConfig>, tidelog_config::ConfigError> {
    let settings = text.split('|').map(|line| line.split_once('=').expect("a key and a value"));
    StoreConfig::parse(&settings.map(|(key, value)| (key.replace('~', "rsm.config."), value.to_owned())).collect())
}

fn open(text: &str) -> Store {
    Store::open_or_create(&parse(text).expect("the settings are valid").expect("they name a store"))
}

/// Returns all names below a prefix, and the number of pages. Deletes each page before it requests the next.
fn drain(store: &Store, prefix: &str) -> (Vec<String>, usize) {
    let mut names = Vec::new();
    let mut token = None;
    for pages in 1.. {
        let page = store.list(prefix, token.as_deref()).expect("the folder can be listed");
        page.objects.iter().for_each(|(name, _)| store.delete(name).expect("the object can be deleted"));
        names.extend(page.objects.into_iter().map(|(name, _)| name));
        token = page.next;
        if token.is_none() {
            return (names, pages);
        }
    }
    unreachable!("a listing ends")
}

#[test]
fn folder_stores_replaces_and_deletes_objects_below_the_key_prefix() {
    let scratch = Scratch::new();
    let store = open(&format!("~dir={}|~key.prefix=/a/b", scratch.join("new/root").display()));
    assert_eq!(store.get("c/d", None), Err(Error::Missing));
    for content in ["old", "content"] {
        store.put("c/d", content.into()).expect("the folder is writable");
    }
    assert!(scratch.join("new/root/a/b/c/d").exists());
    assert_eq!(store.get("c/d", Some(3..6)), Ok("ten".into()));
    assert!(matches!(store.get("c/d", Some(3..8)), Err(Error::Failed(_))));
    assert_eq!(store.list("", None).map(|page| page.objects), Ok(vec![("c/d".to_owned(), 7)]));
    assert_eq!(store.folders(""), Ok(vec!["c".to_owned()]));
    for name in ["../x", "/x", "c//d", ""] {
        assert!(store.put(name, Bytes::new()).is_err() && store.delete(name).is_err(), "{name}");
    }
    assert_eq!([store.delete("c/d"), store.delete("c/d")], [Ok(()), Ok(())]);
    assert!(!scratch.join("new/root/a").exists());
}

#[test]
fn folder_that_disappears_is_an_error_and_is_not_created_again() {
    let scratch = Scratch::new();
    let root = scratch.join("root");
    assert!(Store::open(&StoreConfig::folder(&root)).list("", None).is_err());
    let store = Store::open_or_create(&StoreConfig::folder(&root));
    store.put("a/b", Bytes::new()).expect("the folder is writable");
    assert_eq!(store.folders(""), Ok(vec!["a".to_owned()]));
    fs::remove_dir_all(&root).expect("the folder can be removed");
    let results = [
        store.put("a/b", Bytes::new()),
        store.get("a/b", None).map(drop),
        store.list("a/", None).map(drop),
        store.delete("a/b"),
    ];
    assert!(results.iter().all(|result| matches!(result, Err(Error::Failed(_)))), "{results:?}");
    assert!(!root.exists());
}

#[test]
fn listing_is_sorted_by_whole_names_and_its_pages_grow_with_the_folder() {
    let scratch = Scratch::new();
    // The slash sorts between the other two characters.
    let mut names = ["p/a-b", "p/a/b", "p/a0", "p/z/y/x"].map(str::to_owned).to_vec();
    names.extend((0..12_000).map(|number| format!("p/m/{number}")));
    for name in &names {
        fs::create_dir_all(scratch.join(name).parent().expect("a parent")).expect("the folder is writable");
        fs::write(scratch.join(name), "").expect("the folder is writable");
    }
    let store = Store::open(&StoreConfig::folder(scratch.path()));
    assert_eq!(store.list("p/", None).map(|page| page.objects.len()), Ok(1_500));
    names.sort();
    let (listed, pages) = drain(&store, "p/");
    assert!(listed == names && pages > 2);
}

#[test]
fn put_survives_deletions_that_remove_its_empty_directories() {
    let scratch = Scratch::new();
    let store = &Store::open(&StoreConfig::folder(scratch.path()));
    std::thread::scope(|scope| {
        for name in ["a/b/c/1", "a/b/c/2", "a/b/d/3"] {
            let round = || store.put(name, Bytes::new()).and_then(|()| store.delete(name));
            scope.spawn(move || assert_eq!((0..30).try_for_each(|_| round()), Ok(())));
        }
    });
}

#[test]
fn upload_removes_only_the_old_files_of_unfinished_uploads() {
    let scratch = Scratch::new();
    fs::create_dir(scratch.join(".incomplete")).expect("the folder is writable");
    let [old, _] = ["old", "new"].map(|name| fs::File::create(scratch.join(&format!(".incomplete/{name}"))));
    old.and_then(|file| file.set_modified(std::time::UNIX_EPOCH)).expect("the file is ours");
    Store::open(&StoreConfig::folder(scratch.path())).put("a", Bytes::new()).expect("the folder is writable");
    assert!(!scratch.join(".incomplete/old").exists() && scratch.join(".incomplete/new").exists());
}

#[test]
fn folder_keeps_a_file_that_already_has_the_bytes() {
    let scratch = Scratch::new();
    let store = Store::open(&StoreConfig::folder(scratch.path()));
    let put = |bytes: &'static str| {
        store.put("a/b", bytes.into()).expect("the folder is writable");
        fs::metadata(scratch.join("a/b")).expect("the file exists").ino()
    };
    assert_eq!(put("same"), put("same"));
    put("size");
    assert_eq!(store.get("a/b", None), Ok("size".into()));
}

#[test]
fn listing_shows_a_file_or_its_successor_while_they_replace_each_other() {
    let scratch = Scratch::new();
    let store = Store::open(&StoreConfig::folder(scratch.path()));
    let file = |number: u32| scratch.join(&format!("c/!counter/{number}"));
    store.put("c/!counter/0", Bytes::new()).expect("the folder is writable");
    std::thread::scope(|scope| {
        let advance = |number| fs::write(file(number + 1), "").and_then(|()| fs::remove_file(file(number)));
        let writer = scope.spawn(move || (0..3000).try_for_each(advance).expect("the folder is writable"));
        while !writer.is_finished() {
            assert_ne!(store.list("c/!counter/", None).expect("the folder can be listed").objects, []);
        }
    });
}

#[test]
fn settings_name_a_store_without_showing_secrets() {
    for (text, shown) in [
        ("~storage.s3.bucket.name=b|~key.prefix=p|~chunk.size=1|~storage.root=", "s3://b/p/"),
        ("remote.log.storage.manager.impl.prefix=x.|x.storage.gcs.bucket.name=b|~dir=/other", "gs://b/"),
        (
            "~storage.azure.container.name=c|~storage.azure.connection.string=AccountName=a;AccountKey=czNjcmV0;",
            "az://c/ at https://a.blob.core.windows.net/",
        ),
    ] {
        assert_eq!(format!("{:?}", parse(text).expect(text).expect(text)), shown);
    }
    assert!(parse("~chunk.size=1|num.partitions=2").is_ok_and(|store| store.is_none()));
}

#[test]
fn invalid_settings_are_named_and_secrets_are_not() {
    let s3 = "~storage.s3.bucket.name=b|~storage.";
    let azure = "~storage.azure.container.name=c|~storage.azure.";
    for (text, expected) in [
        (format!("{s3}root=/a"), "rsm.config.storage.root are both set"),
        (format!("{s3}backend.class=a.GcsStorage"), "storage.gcs.bucket.name is missing"),
        (format!("{s3}aws.secret.access.key=s3cret"), "storage.aws.access.key.id is missing"),
        (format!("{s3}aws.access.key.id=a|~storage.aws.secret.access.key=s3cret x"), "access.key is invalid"),
        (format!("{s3}s3.endpoint.url=http://a:s3cret@b"), "s3.endpoint.url is invalid"),
        (format!("{s3}aws.access.key.id='a'|~storage.aws.secret.access.key='s3cret'"), "remove the quotes"),
        (format!("{s3}s3.endpoint.url=minio:9000"), "s3.endpoint.url is invalid"),
        (format!("{s3}s3.endpoint.ulr=http://a"), "did you mean rsm.config.storage.s3.endpoint.url?"),
        (format!("{s3}s3.storage.class=GLACIER"), "read at once"),
        (format!("{s3}proxy.password=s3cret"), "HTTPS_PROXY"),
        (format!("{azure}account.name=a|~storage.azure.account.key=s3cret!"), "account.key is invalid"),
        (format!("{azure}connection.string=AccountKey=s3cretAA"), "connection.string must name the storage account"),
        ("~storage.gcs.bucket.name=b|~storage.gcs.credentials.json=s3cret".to_owned(), "credentials.json is invalid"),
        ("~storage.s3.bucket.name=s3://b".to_owned(), "storage.s3.bucket.name"),
        ("~storage.s3.region=a".to_owned(), "no store is named"),
        ("remote.log.storage.manager.class.name=a.B".to_owned(), "no store is named"),
        ("~dir=/a|~key.prefix=../b".to_owned(), "key.prefix"),
        ("~dir=/a|~encryption.enabled=true".to_owned(), "encryption.enabled is not supported"),
        ("~dir=/a|~segment.format=iceberg".to_owned(), "segment.format"),
    ] {
        let error = parse(&text).expect_err(&text).to_string();
        assert!(error.contains(expected) && !error.contains("s3cret"), "{text}: {error}");
    }
}
