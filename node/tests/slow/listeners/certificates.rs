//! `tidelog cert`, HTTPS and reloading.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use rcgen::{CertificateParams, DnType, KeyPair};
use tidelog_service::tls::{certificate, read_certificate_file};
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
fn renewal_keeps_the_subject_and_the_hosts() {
    let fixture = Fixture::new();
    let mut params = CertificateParams::new(["*.example.com".to_owned(), "127.0.0.2".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, "orders");
    params.distinguished_name.push(DnType::OrganizationName, "Example, Inc.");
    fixture.write("app.crt", &params.self_signed(&KeyPair::generate().unwrap()).unwrap().pem());
    let renew = |flags: &str| {
        let output = fixture.command(&format!("cert --dir . --force {flags} app")).output();
        let renewed = read_certificate_file(&fixture.0.join("app.pem")).unwrap().remove(0);
        assert_eq!(certificate::subject(&renewed).unwrap(), r"O=Example\, Inc.,CN=orders");
        (certificate::hosts(&renewed).join(" "), String::from_utf8(output.stderr).unwrap())
    };
    let (hosts, warnings) = renew("");
    assert!(hosts == "*.example.com 127.0.0.2" && warnings.contains("had another issuer"), "{hosts}: {warnings}");
    let (hosts, warnings) = renew("--host 127.0.0.2");
    assert!(hosts == "127.0.0.2" && warnings.contains("no longer valid for *.example.com"), "{hosts}: {warnings}");
}

#[test]
fn certificate_that_would_lock_others_out_is_refused_visibly() {
    let fixture = Fixture::new();
    fixture.run("cert --dir . --force --days 3 broker").unwrap();
    fs::copy(fixture.0.join("broker.pem"), fixture.0.join("peer.pem")).unwrap();
    let admin = free_address();
    let settings = format!(
        "{STORES}listeners=PLAINTEXT://127.0.0.1:0\ntidelog.admin.tls=true\nnode.id=1\ncontroller.quorum.voters=1@{},2@{}
         tidelog.peer.tls=required\ntidelog.peer.principals=User:CN=broker
         listener.name.controller.ssl.keystore.location=peer.pem",
        free_address(),
        free_address()
    );
    let node = fixture.spawn("node", &format!("--admin-listen {admin} --console off"), &settings);
    node.expect_log("listener admin: the certificate expires at");
    node.expect_log("waiting for broker 2");
    fixture.run("cert --dir . --force --host elsewhere broker").unwrap();
    fs::rename(fixture.0.join("alice.pem"), fixture.0.join("peer.pem")).unwrap();
    node.expect_log("the new certificate is not valid for localhost, 127.0.0.1, ::1");
    node.expect_log("add User:CN=alice to tidelog.peer.principals");
    eventually(|| {
        let metrics = get(fixture.connect(admin, None), "/metrics").unwrap();
        let is_refused =
            |name| metrics.contains(&format!("tidelog_certificate_reload_refused{{listener=\"{name}\"}} 1"));
        if ["admin", "CONTROLLER"].into_iter().all(is_refused) { Ok(()) } else { Err(metrics.clone()) }
    });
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
    let metrics = get(fixture.connect(rest, Some("alice")), "/metrics").unwrap();
    assert!(metrics.contains("tidelog_connect_certificate_expiry_timestamp_seconds{store=\"https\"} "), "{metrics}");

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
