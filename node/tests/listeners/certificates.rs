//! `tidelog cert`, HTTPS and reloading.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use tidelog_testkit::{connect, eventually, free_address};

use super::fixture::{Fixture, STORES, get};

#[test]
fn cert_protects_keys_and_replaces_nothing_by_accident() {
    let fixture = Fixture::new();
    for file in ["ca.key", "alice.key", "alice.pem"] {
        assert_eq!(fs::metadata(fixture.0.join(file)).unwrap().permissions().mode() & 0o777, 0o600, "{file}");
    }
    fs::copy(fixture.0.join("alice.key"), fixture.0.join("ca.key")).unwrap();
    for (arguments, expected) in [
        ("bob alice", "pass --force"),
        ("--force ca", "reserved"),
        ("sub/bob", "letters"),
        ("--host localhost:9092 bob", "without a port"),
        ("bob", "does not match the private key"),
    ] {
        let error = fixture.run(&format!("cert --dir . {arguments}")).expect_err(arguments);
        assert!(error.contains(expected) && !fixture.0.join("bob.key").exists(), "{error}");
    }
}

#[test]
fn http_ports_require_mutual_tls_and_reload_their_certificate() {
    let (fixture, admin, rest) = (Fixture::new(), free_address(), free_address());
    let stores = format!("{STORES}ssl.client.auth=required\n");
    let worker = format!(
        "bootstrap.servers=127.0.0.1:1\nlisteners=https://{rest}\n\
         key.converter=StringConverter\nvalue.converter=StringConverter\n"
    );
    fixture.write("worker.properties", &(worker + &stores.replace("ssl.", "listeners.https.ssl.")));
    let flags = format!("--listen 127.0.0.1:0 --admin-listen {admin} --connect worker.properties");
    let node = fixture.spawn("node", &flags, &(stores + "tidelog.admin.tls=true")).ready().unwrap();
    node.expect_log(&format!("https://{admin}"));
    for (address, path, expected) in [(admin, "/livez", "ok"), (admin, "/topics", "<html"), (rest, "/connectors", "[]")]
    {
        let _silent = connect(address).unwrap();
        assert!(get(connect(address).unwrap(), path).is_err(), "{path} without TLS");
        assert!(get(fixture.connect(address, None), path).is_err(), "{path} without a certificate");
        assert!(get(fixture.connect(address, Some("alice")), path).unwrap().contains(expected), "{path}");
    }
    node.expect_log("the peer does not use TLS");

    let expiry = || {
        let metrics = get(fixture.connect(admin, Some("alice")), "/metrics").unwrap();
        let series = "tidelog_certificate_expiry_timestamp_seconds{listener=\"admin\"} ";
        metrics.lines().find_map(|line| line.strip_prefix(series)?.parse::<u64>().ok()).expect(&metrics)
    };
    let before = expiry();
    fixture.run("cert --dir . --force --days 730 broker").unwrap();
    let after = eventually(|| Some(expiry()).filter(|after| *after != before).ok_or("not reloaded"));
    assert_eq!((after - before) / (24 * 60 * 60), 365);
}
