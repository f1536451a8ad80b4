//! Uploads are proven, and the stores' documented refusals and rules for names are handled.

use tidelog_store::{Error, Store};

use crate::stand_in::{Api, StandIn, refusal, response};

const APIS: [Api; 3] = [Api::S3, Api::Gcs, Api::Azure];

fn put(server: &StandIn) -> Result<(), Error> {
    server.store.put("a", "good".into())
}

#[track_caller]
fn assert_fails<T: std::fmt::Debug>(result: Result<T, Error>, expected: &str) {
    assert!(result.as_ref().is_err_and(|error| error.to_string().contains(expected)), "{expected}: {result:?}");
}

#[test]
fn damaged_upload_is_refused_by_its_checksum() {
    for server in APIS.map(StandIn::start) {
        server.bucket().damages = 1;
        assert_fails(put(&server), "arrived damaged");
        assert!(server.bucket().objects.is_empty());
    }
}

#[test]
fn upload_is_read_back_only_if_the_etag_is_no_proof() {
    for server in APIS.map(StandIn::start) {
        for (is_opaque, name, content, requests) in
            [(false, "a", "good", "PUT"), (true, "b", "good", "PUT GET"), (true, "c/!counter/1", "", "PUT")]
        {
            server.bucket().has_opaque_etags = is_opaque;
            assert_eq!(server.store.put(name, content.into()), Ok(()));
            assert_eq!(server.requests(), requests);
            assert_eq!(server.content(name), content);
        }
    }
}

#[test]
fn damage_that_a_server_accepts_is_repaired_or_reported() {
    for server in APIS.map(StandIn::start) {
        server.bucket().ignores_checksums = true;
        server.bucket().damages = 2;
        assert_eq!(put(&server), Ok(()));
        assert_eq!(server.content("a"), "good");
        server.bucket().damages = usize::MAX;
        for _ in 0..2 {
            assert_fails(server.store.put("b", "good".into()), "does not return its bytes");
        }
        server.bucket().damages = 0;
        assert_eq!(Store::open(&server.config).put("b", "good".into()), Ok(()));
        assert_eq!(server.content("b"), "good");
    }
}

#[test]
fn damaged_upload_does_not_replace_a_good_object() {
    for server in APIS.map(StandIn::start) {
        assert_eq!(put(&server), Ok(()));
        server.bucket().ignores_checksums = true;
        server.bucket().damages = usize::MAX;
        assert_eq!(put(&server), Ok(()));
        assert_eq!(server.content("a"), "good");
    }
}

#[test]
fn repair_does_not_replace_the_repair_of_another_broker() {
    for server in APIS.map(StandIn::start) {
        server.bucket().ignores_checksums = true;
        server.bucket().damages = usize::MAX;
        server.intercept(|request, objects| {
            if request.method == "PUT" {
                objects.entry("a".to_owned()).and_modify(|content| *content = "good".into());
            }
            None
        });
        assert_eq!(put(&server), Ok(()));
        assert_eq!(server.content("a"), "good");
    }
}

#[test]
fn server_without_checks_gets_no_upload_of_a_good_object_after_it_has_accepted_damage() {
    let server = StandIn::start(Api::S3);
    assert_eq!(put(&server), Ok(()));
    server.bucket().ignores_checksums = true;
    server.bucket().ignores_conditions = true;
    for damages in [1, usize::MAX] {
        server.bucket().damages = damages;
        assert_eq!(put(&server), Ok(()));
        assert_eq!(server.content("a"), "good");
    }
}

#[test]
fn immutable_bucket_accepts_a_repeated_upload_of_the_same_bytes() {
    for (api, status, code) in [
        (Api::S3, 400, "ObjectLocked"),
        (Api::Gcs, 403, "RetentionPolicyNotMet"),
        (Api::Gcs, 403, "ObjectUnderActiveHold"),
        (Api::Azure, 409, "BlobImmutableDueToPolicy"),
    ] {
        let server = StandIn::start(api);
        server.intercept(move |request, objects| {
            (request.method != "GET" && objects.contains_key(&request.name)).then(|| refusal(status, code))
        });
        assert_eq!([put(&server), put(&server)], [Ok(()), Ok(())], "{code}");
        assert_fails(server.store.put("a", "else".into()), "retention policy");
        assert!(matches!(server.store.delete("a"), Err(Error::Protected(_))), "{code}");
    }
}

#[test]
fn object_lock_is_told_from_a_missing_permission() {
    let server = StandIn::start(Api::S3);
    let message = "<Message>Access Denied because object protected by object lock.</Message>";
    server.intercept(move |_, _| Some(response(403, &format!("<Error><Code>AccessDenied</Code>{message}</Error>"))));
    assert!(matches!(server.store.delete("a"), Err(Error::Protected(_))));
    server.intercept(|_, _| Some(refusal(403, "AccessDenied")));
    assert!(matches!(server.store.delete("a"), Err(Error::Denied(_))));
}

#[test]
fn archived_object_is_listed_and_refused_as_such() {
    let s3 = |name, class| {
        format!(
            "<Contents><Key>{name}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified>\
             <StorageClass>{class}</StorageClass></Contents>"
        )
    };
    let azure = |name, tier| {
        format!(
            "<Blob><Name>{name}</Name><Properties><Last-Modified>Thu, 01 Jan 2026 00:00:00 GMT</Last-Modified>\
             <Content-Length>1</Content-Length><Content-Type>a/b</Content-Type><AccessTier>{tier}</AccessTier>\
             </Properties></Blob>"
        )
    };
    let s3 = [s3("p/a", "GLACIER_IR"), s3("p/b/1", "GLACIER"), s3("p/c", "DEEP_ARCHIVE")].concat();
    let azure = [azure("p/a", "Cold"), azure("p/b/1", "Archive"), azure("p/c", "Archive")].concat();
    for (api, page, status, code) in [
        (Api::S3, format!("<ListBucketResult>{s3}</ListBucketResult>"), 403, "InvalidObjectState"),
        (Api::Azure, format!("<EnumerationResults><Blobs>{azure}</Blobs></EnumerationResults>"), 409, "BlobArchived"),
    ] {
        let server = StandIn::start(api);
        server.intercept(move |it, _| {
            Some(if it.name.is_empty() { response(200, &page) } else { refusal(status, code) })
        });
        assert_eq!(server.store.list("p/", None).expect("the bucket can be listed").archived, ["p/b/1", "p/c"]);
        assert!(matches!(server.store.get("p/c", None), Err(Error::Archived(_))), "{code}");
    }
}

#[test]
fn denial_of_one_object_is_told_from_that_of_all() {
    let server = StandIn::start(Api::Azure);
    server.bucket().objects.extend(["p/a/1", "p/a/2", "p/b/1"].map(|name| (name.to_owned(), "good".into())));
    for (denied, expected) in [("p/a/", true), ("p/", false), ("", false)] {
        server.intercept(move |it, _| it.name.starts_with(denied).then(|| refusal(403, "AuthorizationFailure")));
        assert!(matches!(server.store.get("p/a/1", None), Err(Error::Denied(_))));
        assert_eq!(server.store.can_read_others("p/a/1"), expected, "{denied}");
    }
}

#[test]
fn interrupted_download_continues_where_it_stopped() {
    for server in APIS.map(StandIn::start) {
        server.bucket().objects.insert("a".to_owned(), "0123456789".into());
        server.bucket().cuts_after = Some(3);
        assert_eq!(server.store.get("a", None), Ok("0123456789".into()));
        assert_eq!(server.store.get("a", Some(2..9)), Ok("2345678".into()));
        assert_eq!(server.bucket().sent_bytes, 10 + 7);
    }
}

#[test]
fn interrupted_download_keeps_its_bytes_through_a_short_outage() {
    let server = StandIn::start(Api::S3);
    server.bucket().objects.insert("a".to_owned(), "0123456789".into());
    server.bucket().cuts_after = Some(6);
    let mut responses = vec![Some(response(503, "")), None];
    server.intercept(move |_, _| responses.pop().flatten());
    assert_eq!(server.store.get("a", None), Ok("0123456789".into()));
    assert_eq!(server.bucket().sent_bytes, 10);
}

#[test]
fn interrupted_download_does_not_join_two_versions() {
    let server = StandIn::start(Api::S3);
    server.bucket().objects.insert("a".to_owned(), "0123456789".into());
    server.bucket().cuts_after = Some(6);
    server.intercept(|request, objects| {
        if request.headers.contains_key("range") {
            objects.insert("a".to_owned(), "abcdefghij".into());
        }
        None
    });
    assert_fails(server.store.get("a", None), "interrupted");
}

#[test]
fn header_that_a_server_refuses_is_left_out_from_then_on() {
    for (refused, kept) in [("if-none-match", "content-md5"), ("content-md5", "x-amz-checksum-sha256")] {
        let server = StandIn::start(Api::S3);
        server.intercept(move |request, _| {
            let has = |name| request.headers.contains_key(name);
            (has(refused) || !has(kept)).then(|| refusal(501, "NotImplemented"))
        });
        assert_eq!(put(&server), Ok(()));
        server.requests();
        assert_eq!(server.store.put("b", "good".into()), Ok(()));
        assert_eq!(server.requests(), "PUT");
    }
}

#[test]
fn other_content_is_replaced_even_if_the_server_refuses_every_version() {
    let server = StandIn::start(Api::S3);
    server.bucket().objects.insert("a".to_owned(), "else".into());
    server.intercept(|request, _| request.headers.contains_key("if-match").then(|| refusal(412, "PreconditionFailed")));
    assert_eq!(put(&server), Ok(()));
    assert_eq!(server.content("a"), "good");
}

#[test]
fn upload_is_repeated_after_a_conflict_with_a_deletion() {
    let server = StandIn::start(Api::S3);
    let mut conflict = Some(refusal(409, "ConditionalRequestConflict"));
    server.intercept(move |_, _| conflict.take());
    assert_eq!(put(&server), Ok(()));
    assert_eq!(server.content("a"), "good");
}

#[test]
fn repeated_upload_succeeds_if_the_server_refuses_it_by_closing_the_connection() {
    let server = StandIn::start(Api::S3);
    server.bucket().refuses_early = true;
    assert_eq!([put(&server), put(&server)], [Ok(()), Ok(())]);
    assert_eq!(server.requests(), "PUT PUT PUT GET");
}

#[test]
fn error_names_the_cause_or_the_permission() {
    let server = StandIn::start(Api::S3);
    for (status, code, expected) in [
        (503, "SlowDown", "503 SlowDown; check the store's limits on requests"),
        (429, "TooManyRequests", "throttles"),
        (400, "KMS.DisabledException", "encryption key"),
        (507, "XMinioStorageFull", "free space"),
        (400, "InvalidStorageClass", "storage.s3.storage.class"),
        (403, "AccessDenied", "s3:PutObject"),
    ] {
        server.intercept(move |_, _| Some(refusal(status, code)));
        assert_fails(put(&server), expected);
    }
    assert_fails(server.store.get("a", None), "s3:GetObject");
    assert_fails(server.store.list("", None), "s3:ListBucket");
    assert_fails(server.store.delete("a"), "s3:DeleteObject");
}

#[test]
fn only_a_store_with_retries_repeats_a_throttled_request() {
    let server = StandIn::start(Api::S3);
    assert_eq!(put(&server), Ok(()));
    let mut responses = vec![refusal(403, "AccessDenied"), refusal(429, ""), refusal(503, "SlowDown")];
    server.intercept(move |_, _| responses.pop());
    assert_fails(server.store.get("a", None), "SlowDown");
    let store = Store::open_with_retries(&server.config);
    assert_fails(store.get("a", None), "AccessDenied");
    assert_eq!(server.requests(), "PUT GET GET GET");
}

#[test]
fn azure_folder_that_ends_with_a_dot_keeps_its_name_and_its_old_blobs() {
    // Azure drops the dot, and its emulator does not.
    for old_folder in ["a", "a."] {
        let server = StandIn::start(Api::Azure);
        server.intercept(move |request, _| {
            request.name = request.name.replace("/a./", &format!("/{old_folder}/"));
            None
        });
        server.bucket().objects.insert(format!("c/{old_folder}/id/2"), "old".into());
        let store = &server.store;
        for name in ["c/a./id/1", "c/a./id/3", "c/a/other/1"] {
            assert_eq!(store.put(name, "new".into()), Ok(()));
        }
        assert_eq!(store.folders("c/"), Ok(vec!["a".to_owned(), "a.".to_owned()]));
        assert_eq!(store.folders("c/a./"), Ok(vec!["id".to_owned()]));
        let objects = store.list("c/a./id/", None).expect("the container can be listed").objects;
        assert_eq!(objects, ["1", "2", "3"].map(|name| (format!("c/a./id/{name}"), 3)));
        for ((name, _), content) in objects.iter().zip(["new", "old", "new"]) {
            assert_eq!(store.get(name, None), Ok(content.into()));
            assert_eq!(store.delete(name), Ok(()));
        }
        assert_eq!(Vec::from_iter(server.bucket().objects.keys()), ["c/a/other/1"]);
    }
}

#[test]
fn azure_account_that_refuses_a_dot_at_the_end_of_a_folder_is_usable() {
    let server = StandIn::start(Api::Azure);
    server.intercept(|request, _| request.name.contains("./").then(|| refusal(400, "InvalidUri")));
    assert_eq!(server.store.put("c/.../id/1", "new".into()), Ok(()));
    assert_eq!(server.store.list("c/", None).map(|page| page.objects), Ok(vec![("c/.../id/1".to_owned(), 3)]));
    assert_eq!(server.store.delete("c/.../id/1"), Ok(()));
    assert_eq!(server.store.get("c/.../id/1", None), Err(Error::Missing));
}

#[test]
fn anonymous_gcs_client_sends_no_credentials() {
    let server = StandIn::start(Api::AnonymousGcs);
    server.intercept(|request, _| request.headers.get("authorization").map(|_| refusal(401, "InvalidToken")));
    assert_eq!(put(&server), Ok(()));
    assert_eq!(server.store.get("a", None), Ok("good".into()));
}
