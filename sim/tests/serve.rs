//! `serve` with plain sockets and shell commands. node/e2e/serve runs it with real Kafka clients.
#![allow(clippy::disallowed_types, clippy::disallowed_methods, reason = "the tests use the binary's sockets and files")]

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use tidelog_protocol::kafka::messages::{
    ApiVersionsRequest, FetchPartition, FetchRequest, FetchTopic, FindCoordinatorRequest, MetadataRequest,
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, PartitionData,
};
use tidelog_protocol::kafka::{ApiKey, ErrorCode, RequestBody, RequestHeader, ResponseBody};
use tidelog_testkit::kafka::Client;
use tidelog_testkit::{Command, Process, Scratch, Signal, connect, wait_until};

use crate::fixtures::command::{run_command, usage_error};

/// A line for bash that sends one request and waits for the response.
const CONNECT: &str = "exec 3<>/dev/tcp/127.0.0.1/${BOOTSTRAP_SERVERS##*:}; \
                       printf '\\0\\0\\0\\12\\0\\22\\0\\0\\0\\0\\0\\0\\0\\0' >&3; head -c 4 <&3 > /dev/null";

fn serve(scratch: &Scratch, file: &str) -> Command {
    fs::write(scratch.join("lab.toml"), file).expect("the file is written");
    let mut command = Command::new(env!("CARGO_BIN_EXE_tidelog-sim"));
    command.args(["serve", "lab.toml", "--output", "out"]).current_dir(scratch.path());
    command
}

fn addresses(server: &mut Process) -> Vec<SocketAddr> {
    let stdout = server.await_stdout("BOOTSTRAP_SERVERS=");
    let list = stdout.trim().strip_prefix("BOOTSTRAP_SERVERS=").expect("the addresses are printed");
    list.split(',').map(|address| address.parse().expect("an address")).collect()
}

/// Sends a request on a new connection, and waits for the response.
fn call(address: SocketAddr, version: i16, body: impl Into<RequestBody>) -> ResponseBody {
    Client::connect(address).call(version, &body.into())
}

/// Fetches partition 0 of `a` from offset 0, without waiting for records.
fn fetch(broker: SocketAddr) -> PartitionData {
    let partitions = vec![FetchPartition { partition_max_bytes: 1 << 16, ..Default::default() }];
    let topics = vec![FetchTopic { topic: "a".into(), partitions, ..Default::default() }];
    let request = FetchRequest { max_bytes: 1 << 16, topics, ..Default::default() };
    let ResponseBody::Fetch(mut fetched) = call(broker, 4, request) else { panic!("another response") };
    fetched.responses[0].partitions.remove(0)
}

/// Sends a request that need not be valid, with the correlation id 7 and the client id `test`.
fn send_raw(address: SocketAddr, api: i16, version: i16, body: &[u8]) -> TcpStream {
    let frame = [&api.to_be_bytes()[..], &version.to_be_bytes(), &[0, 0, 0, 7, 0, 4], b"test", body].concat();
    let mut socket = connect(address).expect("the broker listens");
    socket.write_all(&[&(frame.len() as u32).to_be_bytes()[..], &frame].concat()).expect("the broker reads");
    socket
}

fn is_closed(mut socket: TcpStream) -> bool {
    socket.read(&mut [0]).is_ok_and(|length| length == 0)
}

/// Returns the state of a process as a letter, or `None` if it has ended.
fn state_of(pid: &str) -> Option<char> {
    let stat = fs::read_to_string(format!("/proc/{}/stat", pid.trim())).ok()?;
    stat.rsplit_once(") ")?.1.chars().next().filter(|state| *state != 'Z')
}

fn await_line(scratch: &Scratch, file: &str, number: usize) -> String {
    let line = || fs::read_to_string(scratch.join(file)).ok()?.split_inclusive('\n').nth(number - 1).map(str::to_owned);
    wait_until(|| line().is_some_and(|line| line.ends_with('\n')));
    line().expect("the line stays")
}

#[test]
fn invalid_requests_get_the_nodes_responses_and_the_run_replays() {
    let scratch = Scratch::new();
    let mut server = serve(&scratch, "topic.orders = {}").spawn();
    let addresses = addresses(&mut server);
    let mut client = Client::new(send_raw(addresses[0], 18, 99, &[0]));
    let as_version_0 =
        RequestHeader { api_key: ApiKey::ApiVersions, api_version: 0, correlation_id: 7, client_id: None };
    let ResponseBody::ApiVersions(versions) = client.receive(&as_version_0) else {
        panic!("another response");
    };
    assert_eq!(versions.error_code, ErrorCode::UnsupportedVersion.code());
    // An unsupported version, an unknown API, a truncated body, and HTTP.
    for (api, version) in [(3, 99), (999, 0), (3, 1)] {
        assert!(is_closed(send_raw(addresses[1], api, version, &[])), "API {api}, version {version}");
    }
    let mut socket = connect(addresses[2]).expect("the broker listens");
    socket.write_all(b"GET / HTTP/1.1\r\n\r\n").expect("the broker reads");
    assert!(is_closed(socket));
    server.await_stderr("warning: broker 3 closes a connection");

    let ResponseBody::Metadata(metadata) =
        call(addresses[1], 1, MetadataRequest { topics: None, ..Default::default() })
    else {
        panic!("another response");
    };
    let advertised: Vec<String> = metadata.brokers.iter().map(|it| format!("{}:{}", it.host, it.port)).collect();
    assert_eq!(advertised, addresses.iter().map(SocketAddr::to_string).collect::<Vec<_>>());
    server.signal(Signal::INT);
    let output = server.output();
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let stdout = String::from_utf8(output.stdout).expect("text");
    let trace = stdout.split("  ").find(|part| part.starts_with("trace ")).expect("the trace hash is printed");

    let file = scratch.join("out/seed-1/run.txt");
    let file = file.to_str().expect("text");
    let (code, replayed, _) = run_command(&["replay", file, "--story"]);
    assert!(code == 0 && replayed.contains(trace) && replayed.contains("(test)"), "{replayed}");
    assert!(usage_error(&["shrink", file]).contains("serve --shrink"));
    let damaged = fs::read_to_string(file).expect("the run is saved").replacen("serve open ", "serve open 9", 2);
    fs::write(file, damaged).expect("the file is written");
    assert!(usage_error(&["replay", file]).contains("`serve` line is damaged"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn faults_pause_kill_and_restart_a_process_and_close_a_port() {
    let scratch = Scratch::new();
    let file = r#"
        duration = "1h"
        process.worker = { command = "sleep 1000 & echo $! >> pids; wait" }
        fault = [
            { on = { request = "ApiVersions", nth = 1 }, kind = "pause", target = "client:worker", for = "1h" },
            { on = { request = "ApiVersions", nth = 2 }, kind = "kill", target = "client:worker", for = "10ms" },
            { on = { request = "ApiVersions", nth = 3 }, kind = "kill", target = "broker:2", for = "1h" },
        ]
    "#;
    let mut server = serve(&scratch, file).spawn();
    let addresses = addresses(&mut server);
    let trigger = || call(addresses[0], 0, ApiVersionsRequest::default());
    let first = await_line(&scratch, "pids", 1);
    trigger();
    wait_until(|| state_of(&first) == Some('T'));
    trigger();
    let second = await_line(&scratch, "pids", 2);
    wait_until(|| state_of(&first).is_none() && state_of(&second) == Some('S'));
    trigger();
    wait_until(|| connect(addresses[1]).is_err());
    // Not even SIGKILL leaves a process behind.
    server.signal(Signal::KILL);
    wait_until(|| state_of(&second).is_none());
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn interrupt_ends_the_command_and_its_children() {
    let scratch = Scratch::new();
    let command = "(trap '' TERM; exec sleep 1000) & echo $! > pid; wait";
    let mut server = serve(&scratch, "topic.orders = {}").args(["--", "sh", "-c", command]).spawn();
    let child = await_line(&scratch, "pid", 1);
    server.signal(Signal::INT);
    assert_eq!(server.wait().code(), Some(130));
    wait_until(|| state_of(&child).is_none());
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn signals_reach_a_descendant_in_another_process_group() {
    let scratch = Scratch::new();
    let file = r#"
        duration = "1h"
        process.worker = { command = "timeout 300 sh -c 'echo $$ >> pids; exec sleep 300' & wait" }
        fault = [
            { on = { request = "ApiVersions", nth = 1 }, kind = "pause", target = "client:worker", for = "1h" },
            { on = { request = "ApiVersions", nth = 2 }, kind = "kill", target = "client:worker", for = "10ms" },
        ]
    "#;
    let mut server = serve(&scratch, file).spawn();
    let addresses = addresses(&mut server);
    let trigger = || call(addresses[0], 0, ApiVersionsRequest::default());
    let first = await_line(&scratch, "pids", 1);
    trigger();
    wait_until(|| state_of(&first) == Some('T'));
    trigger();
    let second = await_line(&scratch, "pids", 2);
    wait_until(|| state_of(&first).is_none());
    server.signal(Signal::INT);
    assert_eq!(server.wait().code(), Some(0));
    wait_until(|| state_of(&second).is_none());
}

#[test]
fn kill_of_a_process_that_has_exited_does_not_fire() {
    let scratch = Scratch::new();
    let file = r#"
        duration = "1h"
        process.worker = { command = "true" }
        fault = [{ on = { request = "ApiVersions" }, kind = "kill", target = "client:worker" }]
    "#;
    let mut server = serve(&scratch, file).spawn();
    let addresses = addresses(&mut server);
    server.await_stderr("the process worker-1 exited with status 0");
    call(addresses[0], 0, ApiVersionsRequest::default());
    server.signal(Signal::INT);
    assert_eq!(server.wait().code(), Some(7));
    let recording = scratch.join("out/seed-1/run.txt");
    let (code, replayed, _) = run_command(&["replay", recording.to_str().expect("text")]);
    assert!(code == 7 && replayed.contains("no running broker or client was its target"), "{replayed}");
}

#[test]
fn interrupt_lets_a_process_clean_up() {
    let scratch = Scratch::new();
    let file = r#"
        process.worker = { command = "trap 'sleep 0.2; echo > cleaned; exit' TERM; sleep 300 & echo > ready; wait" }
    "#;
    let mut server = serve(&scratch, file).spawn();
    await_line(&scratch, "ready", 1);
    server.signal(Signal::INT);
    server.wait();
    assert!(scratch.join("cleaned").exists());
}

#[test]
fn seeds_come_from_the_flag_or_else_from_the_file() {
    let cases: [(&str, &[&str], usize); 3] = [("", &[], 1), ("seeds = 2", &[], 2), ("seeds = 2", &["--seeds", "1"], 1)];
    for (seeds, flags, runs) in cases {
        let scratch = Scratch::new();
        let file = format!("{seeds}\ncluster.brokers = 1");
        let output = serve(&scratch, &file).args(flags).args(["--", "bash", "-c", CONNECT]).output();
        let stdout = String::from_utf8(output.stdout).expect("text");
        assert_eq!(stdout.matches("PASS").count(), runs, "{file} {flags:?}: {stdout}");
    }
}

#[test]
fn each_way_to_fail_has_its_exit_code_and_message() {
    let late_fault = "fault = [{ on = { request = 'EndTxn' }, kind = 'lose_response' }]";
    let cases: [(&str, &[&str], i32, &str); 8] = [
        ("topic.a = {}", &["--", "sh", "-c", "exit 3"], 8, "The command exited with status 3"),
        ("topic.a = {}", &["--timeout", "1", "--", "sleep", "1000"], 8, "still running after 1 s"),
        ("topic.a = {}", &["--", "true"], 7, "no client had connected"),
        (late_fault, &["--", "bash", "-c", CONNECT], 7, "never fired"),
        ("topic.a = {}", &["--memory-limit", "1"], 1, "stopped at the limit of 1 MiB"),
        ("topic.a = {}", &["--", "./missing"], 1, "cannot run ./missing"),
        ("process.a = { command = './missing' }", &[], 1, "the `command` of the process a-1 cannot run"),
        ("process.a = { comand = 'true' }", &[], 1, "did you mean `command`"),
    ];
    for (file, arguments, code, message) in cases {
        let scratch = Scratch::new();
        let output = serve(&scratch, file).args(arguments).output();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
        assert!(output.status.code() == Some(code) && text.contains(message), "{}: {text}", output.status);
    }
}

/// Runs `serve` on one broker with a line for bash, and returns the exit code and all output.
fn serve_script(scratch: &Scratch, file: &str, script: &str) -> (Option<i32>, String) {
    let output = serve(scratch, &format!("cluster.brokers = 1\n{file}")).args(["--", "bash", "-c", script]).output();
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).expect("text"))
}

/// Serves a file with a process `app`. Time starts once the file `events` has `starts` lines, and ends at `lines`.
/// Returns these lines and the output of `serve`, after it has checked the replay.
fn serve_events(file: &str, app: &str, starts: usize, lines: usize) -> (String, String) {
    let scratch = Scratch::new();
    let log = "log() { echo $1 $TIDELOG_LAB_INSTANCE >> events; }";
    fs::write(scratch.join("app.sh"), format!("{log}\n{app}\nlog start\nsleep 300 & wait\nsleep 300"))
        .expect("written");
    // The shell stays the parent of the program, and SIGTERM ends it at once.
    let file = format!("duration = '1h'\nprocess.app.command = 'sh app.sh; true'\n{file}");
    let wait = |lines: usize| format!("until [ $(wc -l < events) -ge {lines} ]; do sleep 0.02; done");
    let script = format!("touch events; {}; {CONNECT}; {}", wait(starts), wait(lines));
    let (code, text) = serve_script(&scratch, &file, &script);
    assert_eq!(code, Some(0), "{text}");
    let trace = text.split("  ").find(|part| part.starts_with("trace ")).expect("the trace hash is printed");
    let (_, replayed, _) = run_command(&["replay", scratch.join("out/seed-1/run.txt").to_str().expect("text")]);
    assert!(replayed.contains(trace), "{replayed}");
    (fs::read_to_string(scratch.join("events")).expect("the file is written").replace('\n', ", "), text)
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn rolling_restart_lets_each_process_clean_up_in_turn() {
    let file = "process.app.instances = 2
        fault = [{ at = '0s', kind = 'rolling_restart', target = 'client:app', for = '10ms', gap = '100ms' }]";
    let (events, text) = serve_events(file, "trap 'log term; sleep 0.3; log clean; exit' TERM", 2, 8);
    let stops = events.replace("start 1, ", "").replace("start 2, ", "");
    assert_eq!(stops, "term 1, clean 1, term 2, clean 2, ");
    assert!(!text.contains("failed"), "{text}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn process_that_ignores_sigterm_is_killed_after_its_grace_period() {
    let file = "process.app.grace_period = '500ms'
        fault = [{ at = '0s', kind = 'stop', target = 'client:app', for = '10ms' }]";
    let (events, text) = serve_events(file, "trap '' TERM", 1, 2);
    assert_eq!(events, "start 1, start 1, ");
    assert!(text.contains("the process app-1 exceeds its `grace_period` of 500ms, and is killed"), "{text}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn failure_tells_of_an_exceeded_grace_period() {
    let file = r#"
        duration = "1h"
        process.app = { command = "trap '' TERM; echo >> starts; sleep 300", grace_period = "100ms" }
        fault = [{ at = "0s", kind = "stop", target = "client:app", for = "10ms" }]
    "#;
    let wait = |lines: usize| format!("until [ $(wc -l < starts) -ge {lines} ]; do sleep 0.02; done");
    let scratch = Scratch::new();
    let (code, text) =
        serve_script(&scratch, file, &format!("touch starts; {}; {CONNECT}; {}; exit 1", wait(1), wait(2)));
    assert!(code == Some(8) && text.contains("warning: the process app-1 exceeds"), "{text}");
    for report in [text, fs::read_to_string(scratch.join("out/seed-1/failure.html")).expect("the page is written")] {
        assert!(report.contains("Process app-1 exceeds its") && !report.contains("stops gracefully"), "{report}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn processes_join_and_leave() {
    let file = "process.app.leave_at = '0s'
        process.new = { command = 'echo join >> events', join_at = '300ms' }
        process.late = { command = 'echo late >> events', join_at = '30m' }";
    let (events, text) = serve_events(file, "trap 'log term; exit' TERM", 1, 3);
    assert!(events.starts_with("start 1, ") && events.contains("term 1") && events.contains("join"), "{events}");
    assert!(text.contains("the process late-1 has not reached its `join_at`"), "{text}");
}

#[test]
fn impossible_faults_are_refused_with_their_cause() {
    let cases = [
        ("on = { request = 'Fetch', before = true }, kind = 'pause', target = 'client:a'", "needs `kind = \"kill\"`"),
        ("on = { request = 'Fetch', before = true, after = '1s' }, kind = 'kill', target = 'client:a'", "with `after`"),
        ("on = { request = 'Fetch', before = true, client = 'b' }, kind = 'kill', target = 'client:a'", "the sender"),
        ("on = { request = 'Fetch', befor = true }, kind = 'kill', target = 'client:a'", "did you mean `before`"),
        ("at = '0s', kind = 'kill', target = 'client:a-1'", "name its process, `a`"),
        ("at = '0s', kind = 'stop', target = 'client:rdkafka'", "the name of a [consumer] or a [process]"),
        ("at = '0s', kind = 'slow_consumer', target = 'client:a', processing_time = '1s'", "use `pause`"),
        ("at = '0s', kind = 'other_schema'", "needs `schema_registry = true`"),
        ("at = '0s', kind = 'registry_outage'", "needs `schema_registry = true`"),
        ("at = '0s', kind = 'registry_outage', response = 200", "an HTTP status from 400 to 599"),
        ("at = '0s', kind = 'corrupt_record', topic = 'order'", "did you mean `orders`"),
        ("at = '0s', kind = 'corrupt_record', value_hex = '0'", "pairs of hexadecimal digits"),
        ("at = '0s', kind = 'other_schema', schema = '\"int\"', value = '\"text\"'", "JSON that fits the schema"),
    ];
    for (fault, message) in cases {
        let file = format!("topic.orders = {{}}\nprocess.a = {{ command = 'true' }}\nfault = [{{ {fault} }}]");
        let (code, text) = serve_script(&Scratch::new(), &file, "true");
        assert!(code == Some(1) && text.contains(message), "{fault}: {text}");
    }
}

#[test]
fn run_that_tests_less_than_its_file_says_so() {
    let cases = [
        ("fault = [{ on = { request = 'ApiVersions' }, kind = 'pause', target = 'client:x' }]", 7, "was named `x`"),
        ("topic.a = {}\nfault = [{ at = '0s', kind = 'corrupt_record' }]", 7, "never fetched the record"),
        ("schema_registry = true\nfault = [{ at = '0s', kind = 'registry_outage' }]", 7, "none called the registry"),
        ("topic.a = {}\nproducer.shop = {}\nexpect.missed = 0", 1, "counts only the file's consumers"),
        ("fault = [{ at = '0s', kind = 'slow_disk', target = 'any', disk_sync = '5ms', for = '1h' }]", 0, "instead of"),
        (
            "process.a.command = 'sleep 300'\nfault = [{ at = '0s', kind = 'isolate', target = 'client:a' }]",
            7,
            "its target had no connection",
        ),
    ];
    for (file, expected, message) in cases {
        let (code, text) = serve_script(&Scratch::new(), file, CONNECT);
        assert!(code == Some(expected) && text.contains(message), "{file}: {text}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn failure_page_has_the_checks_message_and_the_log_of_a_failing_process() {
    let fail = "echo no such module; printf x >> \"$TIDELOG_LAB_DIR/starts\"; exit 1";
    let file = format!("process.worker.command = ['bash', '-c', '''{CONNECT}; {fail}''']");
    let restarted = format!("{CONNECT}; until grep -qs xx \"$TIDELOG_LAB_DIR/starts\"; do sleep 0.05; done");
    let scratch = Scratch::new();
    let (code, text) =
        serve_script(&scratch, &file, &format!("{restarted}; echo '<3> orders are missing' >&2; exit 1"));
    assert!(code == Some(8) && text.contains("exited with status 1: <3> orders are missing"), "{text}");
    let page = fs::read_to_string(scratch.join("out/seed-1/failure.html")).expect("the page is written");
    for part in ["&lt;3&gt; orders are missing", "seed-1/worker-1.log", "no such module"] {
        assert!(page.contains(part), "the page lacks {part}");
    }
    for status in [0, 1] {
        let file = format!("process.worker.command = '{fail}'");
        let (code, text) = serve_script(&scratch, &file, &format!("{restarted}; exit {status}"));
        assert!(code == Some(1) && text.contains("worker-1 fails before it connects"), "{text}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn faults_that_only_the_check_meets_do_not_count() {
    let file = r#"
        duration = "1h"
        schema_registry = true
        cluster.brokers = 1
        topic.a = {}
        process.idle.command = "sleep 300"
        fault = [
            { at = "0s", kind = "corrupt_record" },
            { at = "0s", kind = "registry_outage", response = 503, for = "1h" },
        ]
    "#;
    let scratch = Scratch::new();
    let mut server = serve(&scratch, file).spawn();
    let broker = addresses(&mut server)[0];
    let line = server.await_stdout("SCHEMA_REGISTRY_URL=");
    let registry: SocketAddr = line.trim().rsplit('/').next().and_then(|it| it.parse().ok()).expect("an address");
    wait_until(|| fetch(broker).records.is_some_and(|records| !records.to_bytes().is_empty()));
    let mut socket = connect(registry).expect("the registry listens");
    socket.write_all(b"GET /subjects HTTP/1.1\r\n\r\n").expect("the registry reads");
    assert!(std::io::read_to_string(socket).expect("the registry responds").starts_with("HTTP/1.1 503"));
    server.signal(Signal::INT);
    let stdout = String::from_utf8(server.output().stdout).expect("text");
    assert!(stdout.contains("no process fetched") && stdout.contains("no process called"), "{stdout}");
}

#[test]
fn registry_serves_the_other_schema_and_fails_during_its_outage() {
    let scratch = Scratch::new();
    let file = r#"
        duration = "1h"
        schema_registry = true
        cluster.brokers = 1
        topic.orders = {}
        fault = [
            { at = "0s", kind = "other_schema", schema_type = "protobuf" },
            { on = { request = "ApiVersions" }, kind = "registry_outage", response = 503, for = "1h" },
        ]
    "#;
    let mut server = serve(&scratch, file).spawn();
    let broker = addresses(&mut server)[0];
    let line = server.await_stdout("SCHEMA_REGISTRY_URL=");
    let registry: SocketAddr = line.trim().rsplit('/').next().and_then(|it| it.parse().ok()).expect("an address");
    let request = |text: &str| {
        let mut socket = connect(registry).expect("the registry listens");
        socket.write_all(text.as_bytes()).expect("the registry reads");
        std::io::read_to_string(socket).expect("the registry responds")
    };
    let lookup = "GET /schemas/ids/1 HTTP/1.1\r\n\r\n";
    wait_until(|| request(lookup).contains("message Unrelated"));
    assert!(request("\0\0\0\n").starts_with("HTTP/1.1 400"));
    call(broker, 0, ApiVersionsRequest::default());
    assert!(request(lookup).starts_with("HTTP/1.1 503"));
    server.signal(Signal::INT);
    assert_eq!(server.wait().code(), Some(7));
    let (code, replayed, _) = run_command(&["replay", scratch.join("out/seed-1/run.txt").to_str().expect("text")]);
    assert!(code == 7 && replayed.contains("(other_schema)"), "{replayed}");
}

#[test]
fn failure_names_the_records_that_a_killed_client_had_fetched_and_committed() {
    let file = r#"
        duration = "1h"
        cluster.brokers = 1
        topic.a = {}
        producer.shop = { rate = 1000, records = 5 }
        fault = [{ on = { request = "ApiVersions", client = "test" }, kind = "kill", target = "client:test" }]
    "#;
    let scratch = Scratch::new();
    let command = "echo BOOTSTRAP_SERVERS=$BOOTSTRAP_SERVERS; until [ -e done ]; do sleep 0.05; done; exit 1";
    let mut server = serve(&scratch, file).args(["--", "sh", "-c", command]).spawn();
    let broker = addresses(&mut server)[0];
    wait_until(|| fetch(broker).high_watermark == 5);
    let partitions = vec![OffsetCommitRequestPartition { committed_offset: 2, ..Default::default() }];
    let topics = vec![OffsetCommitRequestTopic { name: "a".into(), partitions, ..Default::default() }];
    let commit = OffsetCommitRequest { group_id: "g".into(), topics, ..Default::default() };
    wait_until(|| {
        // This creates the topic of the offsets.
        call(broker, 0, FindCoordinatorRequest { key: "g".into(), ..Default::default() });
        let response = call(broker, 2, commit.clone());
        matches!(response, ResponseBody::OffsetCommit(it) if it.topics[0].partitions[0].error_code == 0)
    });
    assert!(is_closed(send_raw(broker, 18, 0, &[])));
    fs::write(scratch.join("done"), "").expect("the file is written");
    let stdout = String::from_utf8(server.output().stdout).expect("text");
    let page = fs::read_to_string(scratch.join("out/seed-1/failure.html")).expect("the page is written");
    for part in
        ["When test dies, it has fetched and not committed offsets 2 to 4 of a-0", "covers offsets 0 to 1 of a-0"]
    {
        assert!(stdout.contains(part) && page.contains(part), "{stdout}");
    }
}
