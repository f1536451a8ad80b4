//! Which requests the console serves.

use std::io::{Read, Write};
use std::net::TcpListener;

use tidelog_testkit::{Scratch, connect, eventually, free_address};

use super::fixture::{Console, request};
use crate::common::worker::Worker;
use crate::common::{await_address, hold_many_files, tidelog};

#[test]
fn foreign_hosts_and_pages_are_refused_but_links_work() {
    let console = Console::start(&["--http-host=kafka.example"]);
    let send = |line, headers| request(console.address, line, headers, "");
    send("GET /", "Host: page.example\r\n").shows(403, "--http-host page.example");
    send("GET /", "Host: kafka.example\r\n").shows(200, "require-trusted-types-for").shows(200, "nosniff");
    let navigation = "Sec-Fetch-Site: same-site\r\nSec-Fetch-Mode: navigate\r\nSec-Fetch-Dest: document\r\n";
    let lines = ["GET /topics", "POST /topics/new", "GET /topic/export?name=t"];
    assert_eq!(lines.map(|line| send(line, navigation).code), [200, 403, 403]);
    send("GET /topics", "Sec-Fetch-Site: cross-site\r\n").shows(403, "another origin");
    send("POST /topics/new", "Host: localhost:1\r\nOrigin: http://localhost:2\r\n").shows(403, "another origin");
    send("POST /topics/new", "Content-Length: 99000000\r\n").shows(413, "at most");
    console.get("/topics/new?name=t").shows(200, "Create topic");
    console.get("/topic?name=t").shows(404, "Topic t does not exist");
    console.post("/topic/produce?name=t", "value=v").shows(404, "Topic t does not exist");
    assert_eq!(console.run("topic list --json", ""), "");
}

#[test]
fn accounts_protect_the_console_and_the_worker_but_not_the_probes() {
    let node = Worker::new("");
    node.write("users", "\u{feff}# operators\r\na:b\r\n\r\n c : d:e \r\n");
    let console = Console::start_on(node, &["--http-auth=users"]);
    console.get("/").shows(401, "Basic realm");
    assert_eq!(["/livez", "/metrics"].map(|path| console.get(path).code), [200; 2]);
    assert_eq!(console.node.http("GET /connectors", "", "").code, 401);
    for (account, code) in [("a:b", 200), ("c:d:e", 200), ("a:d:e", 401)] {
        let header = format!("Authorization: Basic {}\r\n", tidelog_spi::json::base64(account.as_bytes()));
        assert_eq!(request(console.address, "GET /connectors", &header, "").code, code, "{account}");
    }
}

#[test]
fn invalid_account_file_stops_the_node_without_showing_a_password() {
    let node = Worker::new("");
    for (content, error) in [("", "no USER:PASSWORD"), ("a:b\nsesame", "line 2"), ("a:$2y$sesame", "hashed")] {
        node.write("users", content);
        let output = node.run(&["node", "--listen=127.0.0.1:0", "--http-auth=users"], b"");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && stderr.contains(error) && !stderr.contains("sesame"), "{stderr}");
    }
}

#[test]
fn console_on_all_interfaces_needs_a_decision_about_passwords() {
    for (flag, code) in [("--console=on", 404), ("--http-auth=none", 200)] {
        let (mut node, address) = (Worker::new(""), free_address());
        node.start(&[&format!("--admin-listen=0.0.0.0:{}", address.port()), flag]);
        assert_eq!(["GET /", "GET /livez"].map(|line| request(address, line, "", "").code), [code, 200]);
    }
    Console::start(&["--console=off"]).get("/").shows(404, "/metrics");
}

#[test]
fn read_only_console_has_no_forms_and_refuses_them() {
    let console = Console::start(&["--console=read-only"]);
    console.run("topic create t", "");
    let of_topics = ["/topics/new", "/topic/produce", "/topic/settings", "/topic/partitions"];
    for path in of_topics.into_iter().chain(["/group/reset", "/connector", "/schemas/new", "/schema"]) {
        console.post(&format!("{path}?name=t"), "name=u&do=delete&confirm=t").shows(403, "--console read-only");
    }
    assert!(!console.get("/topic/settings?name=t").shows(200, "retention.ms").text.contains("<button"));
}

#[test]
fn nodes_start_although_the_default_port_is_taken() {
    // If this fails, another program has the port. In case it stops meanwhile, only one of two nodes can get it.
    let _taken = TcpListener::bind("127.0.0.1:9080");
    let scratch = Scratch::new();
    let start = |name| tidelog().args(["node", "--listen=127.0.0.1:0", "--data-dir"]).arg(scratch.join(name)).spawn();
    let mut nodes = ["one", "two"].map(start);
    for node in &mut nodes {
        await_address(node);
    }
    assert!(nodes.iter().any(|node| node.stderr().contains("127.0.0.1:9080 is not free")));
}

#[test]
fn probes_respond_while_the_console_has_no_free_connection() {
    let _turn = hold_many_files();
    let console = Console::start(&[]);
    let hold = |_| {
        let (mut stream, mut status) = (connect(console.address).expect("it listens"), [0; 12]);
        stream.write_all(b"POST / HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 1\r\n\r\n").expect("it reads");
        stream.read_exact(&mut status).expect("it responds");
        status.ends_with(b"100").then_some(stream)
    };
    let held: Vec<_> = (0..200).map_while(hold).collect();
    console.get("/").shows(503, "too many open requests");
    assert_eq!(["/livez", "/readyz", "/metrics"].map(|path| console.get(path).code), [200; 3]);
    drop(held);
    eventually(|| console.get("/").check(200, "Healthy"));
}
