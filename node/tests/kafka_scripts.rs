//! The scripts in `node/deploy/kafka/bin`: their flags, output and exit statuses.

use std::fs;
use std::path::Path;

use tidelog_testkit::{Command, Process, Scratch, Signal, eventually, free_address};

use crate::common::{TIDELOG, await_address, node_command};

const KAFKA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/kafka");

/// Returns the command for a line of words that starts with a script's name. It runs in `directory`.
fn script(directory: &Path, line: &str) -> Command {
    let (name, arguments) = line.split_once(' ').unwrap_or((line, ""));
    let programs = Path::new(TIDELOG).parent().expect("the program is in a directory");
    let mut command = Command::new(format!("{KAFKA}/bin/{name}"));
    command.env("PATH", format!("{}:{}", programs.display(), std::env::var("PATH").unwrap_or_default()));
    command.env("LOG_DIR", directory.join("logs")).current_dir(directory);
    command.args(arguments.split(' ').filter(|word| !word.is_empty()));
    command
}

/// Asserts the exit status, and returns stdout and stderr.
#[track_caller]
fn exits(status: i32, command: &mut Command) -> (String, String) {
    let output = command.output();
    let [out, error] = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    assert_eq!(output.status.code(), Some(status), "{out}{error}");
    (out, error)
}

/// Returns the last line of a table, with single spaces between its cells.
fn last_row(table: &str) -> String {
    table.lines().last().unwrap_or_default().split_whitespace().collect::<Vec<_>>().join(" ")
}

struct Broker {
    _node: Process,
    address: String,
    scratch: Scratch,
}

impl Broker {
    fn start() -> Self {
        let scratch = Scratch::new();
        let settings = ["--config=offsets.topic.num.partitions=1", "--config=group.initial.rebalance.delay.ms=0"];
        let mut node = node_command(&scratch.join("data")).args(settings).spawn();
        let address = await_address(&mut node).to_string();
        Self { _node: node, address, scratch }
    }

    fn command(&self, line: &str) -> Command {
        script(self.scratch.path(), &format!("{line} --bootstrap-server {}", self.address))
    }

    /// Returns the output of a script that must succeed.
    #[track_caller]
    fn run(&self, line: &str) -> String {
        exits(0, &mut self.command(line)).0
    }

    #[track_caller]
    fn produce(&self, flags: &str, input: &str) {
        assert_eq!(exits(0, self.command(&format!("kafka-console-producer.sh {flags}")).input(input)).0, "");
    }
}

#[test]
fn topics_are_created_described_grown_and_deleted() {
    let broker = Broker::start();
    assert_eq!(broker.run("kafka-topics.sh --list"), "\n");
    assert_eq!(broker.run("kafka-topics.sh --create --topic a1 --config retention.ms=9000000"), "Created topic a1.\n");
    // Kafka's tools accept prefixes and single dashes.
    assert_eq!(broker.run("kafka-topics.sh -create --topic a2 --partition 2"), "Created topic a2.\n");
    let (out, _) = exits(1, &mut broker.command("kafka-topics.sh --create --topic a1"));
    assert_eq!(out, "Error while executing topic command : Topic 'a1' already exists.\n");
    let merged = r#""$0" kafka-script kafka-topics.sh --create --topic a1 --bootstrap-server "$1" 2>&1"#;
    assert_eq!(exits(1, Command::new("sh").args(["-c", merged, TIDELOG, broker.address.as_str()])).0, out);
    assert_eq!(broker.run("kafka-topics.sh --create --topic a1 --if-not-exists"), "");

    let described = broker.run("kafka-topics.sh --describe --topic a1");
    let id = described.split(['\t', ' ']).nth(3).expect("the topic id");
    assert_eq!(id.len(), 22);
    let topic =
        format!("Topic: a1\tTopicId: {id}\tPartitionCount: 1\tReplicationFactor: 1\tConfigs: retention.ms=9000000\n");
    let partition = "\tTopic: a1\tPartition: 0\tLeader: 1\tReplicas: 1\tIsr: 1\tElr: \tLastKnownElr: \n";
    assert_eq!(described, format!("{topic}{partition}"));
    assert_eq!(broker.run(&format!("kafka-topics.sh --describe --topic-id {id}")), described);
    assert_eq!(broker.run("kafka-topics.sh --describe --topics-with-overrides"), topic);

    assert_eq!(broker.run("kafka-topics.sh --alter --topic a1 --partitions 3"), "");
    assert!(broker.run("kafka-topics.sh --describe --topic a1").contains("\tPartitionCount: 3\t"));
    let (out, _) = exits(1, &mut broker.command("kafka-topics.sh --create --topic a4 --replica-assignment 1,2"));
    assert!(out.contains("broker 2 is not running"), "{out}");
    assert_eq!(broker.run("kafka-topics.sh --create --topic a3 --replica-assignment 1,1"), "Created topic a3.\n");
    assert!(broker.run("kafka-topics.sh --describe --topic a3").contains("\tPartitionCount: 2\t"));
    assert_eq!(broker.run("kafka-topics.sh --list"), "a1\na2\na3\n");
    let (out, _) = exits(1, &mut broker.command("kafka-topics.sh --delete --topic a"));
    assert!(out.contains("Topic 'a' does not exist"), "{out}");
    assert_eq!(broker.run("kafka-topics.sh --delete --topic a.*"), "");
    assert_eq!(broker.run("kafka-topics.sh --list"), "\n");
}

#[test]
fn keys_headers_and_nulls_pass_through_the_console_tools() {
    let broker = Broker::start();
    let reader = "--property parse.key=true --reader-property parse.headers=true --property null.marker=nil";
    broker.produce(
        &format!("--topic t {reader} --sync --batch-size 1 --timeout 5"),
        "a:1,b:nil\tk\tv\tw\nnil\tnil\tnil\n",
    );
    let (_, error) =
        exits(1, broker.command(&format!("kafka-console-producer.sh --topic t {reader}")).input("plain\n"));
    assert!(error.contains("line 1 has no headers.delimiter"), "{error}");

    let fields = "--property print.offset=true --formatter-property print.headers=true --property print.key=true";
    let read = format!("kafka-console-consumer.sh --topic t --from-beginning --max-messages 2 {fields}");
    let (out, error) = exits(0, &mut broker.command(&read));
    assert_eq!(out, "Offset:0\ta:1,b:null\tk\tv\tw\nOffset:1\tNO_HEADERS\tnull\tnull\n");
    assert!(error.ends_with("Processed a total of 2 messages\n"), "{error}");
    assert_eq!(broker.run("kafka-console-consumer.sh --topic t --partition 0 --offset 1 --max-messages 1"), "null\n");
    assert_eq!(broker.run("kafka-console-consumer.sh --include t|u --timeout-ms 1"), "");

    broker.produce("--topic numbers --compression-codec --request-required-acks -1", "odd\n\u{1}\u{2}\n");
    let read = "kafka-console-consumer.sh --topic numbers --from-beginning --max-messages 2 --value-deserializer \
                org.apache.kafka.common.serialization.ShortDeserializer";
    assert!(exits(1, &mut broker.command(read)).1.contains("offset 0 of numbers-0 has 3 bytes"));
    assert_eq!(broker.run(&format!("{read} --skip-message-on-error")), "258\n");

    broker.produce("--topic doubles --producer-property acks=ALL", "@\u{4}\0\0\0\0\0\0\n");
    let read = "kafka-console-consumer.sh --topic doubles --from-beginning --max-messages 1 --value-deserializer \
                org.apache.kafka.common.serialization.DoubleDeserializer";
    assert_eq!(broker.run(read), "2.5\n");
}

#[test]
fn group_commits_on_a_signal_and_is_reset_only_without_members() {
    let broker = Broker::start();
    broker.produce("--topic t", "a\nb\nc\n");
    let groups = |flags: &str| broker.run(&format!("kafka-consumer-groups.sh {flags}"));
    let read = "kafka-console-consumer.sh --topic t --from-beginning --consumer-property group.id=g";
    let mut member = broker.command(read).spawn();
    member.await_stdout("c");
    assert!(last_row(&groups("--describe --group g --members --verbose")).ends_with("console-consumer 1 - t:0 - -"));
    assert!(groups("--reset-offsets --group g --topic t --to-earliest --execute").contains("Error: Assignments can"));
    member.signal(Signal::INT);
    assert_eq!(member.wait().code(), Some(130));
    assert!(member.stderr().ends_with("Processed a total of 3 messages\n"), "{member:?}");

    let offsets = || last_row(&groups("--describe --group g"));
    assert_eq!(offsets(), "g t 0 3 3 0 - - -");
    assert_eq!(groups("--list"), "g\n");
    assert_eq!(last_row(&groups("--list --state empty --type")), "g Classic Empty");
    let exported = groups("--reset-offsets --group g --all-topics --shift-by -2 --export");
    assert_eq!(exported, "t,0,1\n\n");
    assert_eq!(last_row(&groups("--reset-offsets --all-groups --topic t:0 --by-duration P1D --dry-run")), "g t 0 0");
    assert_eq!(offsets(), "g t 0 3 3 0 - - -");

    let saved = format!("\u{feff}{}", exported.replace('\n', "\r\n"));
    fs::write(broker.scratch.join("offsets.csv"), saved).expect("write the export");
    groups("--reset-offsets --group g --from-file offsets.csv --execute");
    fs::write(broker.scratch.join("other.csv"), "other,t,0,0\n").expect("write the export");
    let other = "kafka-consumer-groups.sh --reset-offsets --group g --from-file other.csv --execute";
    assert!(exits(1, &mut broker.command(other)).1.contains("no line for group g"));
    assert_eq!(broker.run(&format!("{read} --consumer-property enable.auto.commit=false --max-messages 2")), "b\nc\n");
    assert_eq!(offsets(), "g t 0 1 3 2 - - -");
    assert_eq!(last_row(&groups("--reset-offsets --group g --topic t --to-offset 99 --execute")), "g t 0 3");
    assert_eq!(groups("--delete --group g"), "Deletion of requested consumer groups ('g') was successful.\n");
    assert_eq!(groups("--describe --group g"), "\nError: Consumer group 'g' does not exist.\n");

    broker.run("kafka-topics.sh --delete --topic .*");
    assert_eq!(broker.run("kafka-topics.sh --list"), "__consumer_offsets\n");
}

#[test]
fn health_checks_succeed_only_with_a_broker() {
    let broker = Broker::start();
    let out = broker.run("kafka-broker-api-versions.sh");
    let start = format!("{} (id: 1 rack: null isFenced: false) -> (\n\tProduce(0): 0 to ", broker.address);
    assert!(out.starts_with(&start) && out.ends_with("]\n)\n"), "{out}");
    assert!(broker.run("kafka-cluster.sh cluster-id").starts_with("Cluster ID: "));
    let line = format!("kafka-broker-api-versions.sh --bootstrap-server {}", free_address());
    assert!(exits(1, &mut script(broker.scratch.path(), &line)).1.contains("could not connect"));
}

#[test]
fn consumer_waits_for_a_broker_no_longer_than_its_timeout() {
    let flags = "--topic t --timeout-ms 1 --consumer-property default.api.timeout.ms=86400000";
    let line = format!("kafka-console-consumer.sh {flags} --bootstrap-server {}", free_address());
    let scratch = Scratch::new();
    let (_, error) = exits(1, &mut script(scratch.path(), &line));
    assert!(error.contains("could not connect") && !error.contains("trying again"), "{error}");
}

#[test]
fn unsupported_flags_and_properties_are_refused_by_name() {
    let scratch = Scratch::new();
    for (line, expected) in [
        ("kafka-topics.sh --list --zookeeper localhost:2181", "does not support --zookeeper: tidelog has no ZooKeeper"),
        ("kafka-topics.sh --create --topic t --replica-assignment 1:2,1", "equally many distinct brokers"),
        ("kafka-topics.sh --alter --topic t --config a=b", "`tidelog topic alter"),
        ("kafka-topics.sh --list --unheard-of", "does not support --unheard-of"),
        ("kafka-topics.sh --list --describe", "cannot be used with"),
        ("kafka-topics.sh --list", "pass --bootstrap-server"),
        ("kafka-console-producer.sh --topic t --line-reader a.B", "does not support --line-reader"),
        ("kafka-console-producer.sh --topic t --producer-property partitioner.class=a.B", "partitioner.class is not"),
        ("kafka-console-producer.sh --topic t --producer-property acks=2", "invalid value 2 for acks"),
        ("kafka-console-consumer.sh --topic t --formatter a.B", "--formatter a.B is not supported"),
        ("kafka-console-consumer.sh --topic t --offset 1", "--partition"),
        ("kafka-consumer-groups.sh --delete --group g --topic t", "cannot be used with"),
        ("kafka-consumer-groups.sh --reset-offsets --group g --to-latest", "--all-topics"),
        ("kafka-storage.sh format -t id -c file --add-scram x", "`tidelog user create`"),
        ("kafka-server-start.sh -daemon missing.properties", "missing.properties"),
        ("connect-standalone.sh -daemon missing.properties", "missing.properties"),
    ] {
        let (out, error) = exits(1, &mut script(scratch.path(), line));
        assert!(out.is_empty() && error.contains(expected), "{line}: {out}{error}");
    }
}

#[test]
fn every_script_is_known_to_the_program() {
    let scratch = Scratch::new();
    for entry in fs::read_dir(format!("{KAFKA}/bin")).expect("list the scripts") {
        let name = entry.expect("read the entry").file_name().into_string().expect("an ASCII name");
        let (out, _) = exits(0, &mut script(scratch.path(), &format!("{name} --help")));
        assert!(out.contains(&format!("Usage: {name}")) || out.contains("needs no ZooKeeper"), "{name}: {out}");
    }
}

/// Stops a daemon, which leaves the process group that the fixture ends.
struct StopOnDrop<'a>(&'a Path);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        script(self.0, "kafka-server-stop.sh").env("SIGNAL", "KILL").output();
    }
}

#[test]
fn daemon_starts_from_the_sample_settings_and_is_stopped() {
    let scratch = Scratch::new();
    let run = |status: i32, line: &str| exits(status, &mut script(scratch.path(), line));
    let sample = fs::read_to_string(format!("{KAFKA}/config/server.properties")).expect("read the sample");
    fs::write(scratch.join("server.properties"), format!("{sample}log.dirs=data\n")).expect("write the settings");
    let id = run(0, "kafka-storage.sh random-uuid").0;
    assert_eq!(id.trim().len(), 22);
    let format = format!("kafka-storage.sh format --standalone -t {} -c server.properties", id.trim());
    run(0, &format);

    let _stop = StopOnDrop(scratch.path());
    let admin = free_address();
    let settings = format!("--override listeners=PLAINTEXT://127.0.0.1:0 --admin-listen {admin} --console read-only");
    run(0, &format!("kafka-server-start.sh -daemon server.properties --override node.id=7 {settings}"));
    let log = || fs::read_to_string(scratch.join("logs/kafkaServer.out")).expect("read the log");
    eventually(|| if log().contains("[KafkaServer id=7] started") { Ok(()) } else { Err(log()) });
    assert!(log().contains(&format!("http://{admin}")), "{}", log());
    assert!(run(1, &format).1.contains("is already formatted"));
    run(0, &format!("{format} --ignore-formatted"));

    assert_eq!(run(1, "kafka-server-stop.sh --node-id=1").0, "No kafka server to stop\n");
    run(0, "kafka-server-stop.sh --node-id=7");
    assert!(log().ends_with("stopped\n"), "{}", log());

    // The process ID in the file of a killed broker may now belong to another process.
    let mut other = Command::new("sleep").arg("600").spawn();
    let stale = format!(r#"{{"pid":{},"node_id":"7","roles":"broker"}}"#, other.pid().as_raw_nonzero());
    fs::write(scratch.join("logs/server-1.pid"), stale).expect("write the file");
    run(1, "kafka-server-stop.sh");
    assert_eq!(other.try_wait(), None);
}

#[test]
fn offsets_are_listed_for_the_selected_partitions() {
    let broker = Broker::start();
    broker.run("kafka-topics.sh --create --topic a --partitions 1");
    broker.run("kafka-topics.sh --create --topic b --partitions 11");
    broker.produce("--topic a", "x\ny\n");
    for (flags, expected) in [
        ("--topic a", "a:0:2\n"),
        ("--topic a --time earliest-local", "a:0:0\n"),
        ("--topic a --time max-timestamp --partitions 0,1", "a:0:"),
        ("--partitions 2,10 --time -2", "b:10:0\nb:2:0\n"),
        ("--topic-partitions a,b:-1,:9-10,b:3", "a:0:2\nb:0:0\nb:3:0\nb:9:0\n"),
        ("--time 1", "a:0:0\n"),
    ] {
        let out = broker.run(&format!("kafka-get-offsets.sh {flags}"));
        assert!(out.starts_with(expected) && out.lines().count() == expected.lines().count(), "{flags}: {out}");
    }
    for flags in ["--topic c", "--time -7", "--time soon", "--topic-partitions a:x", "--topic a --topic-partitions a"] {
        exits(1, &mut broker.command(&format!("kafka-get-offsets.sh {flags}")));
    }
}

#[test]
fn configs_are_changed_and_described() {
    let broker = Broker::start();
    broker.run("kafka-topics.sh --create --topic t");
    let alter = "kafka-configs.sh --alter --entity-type topics --entity-name t --add-config";
    let done = broker.run(&format!("{alter} cleanup.policy=[compact,delete],remote.copy.lag.ms=5"));
    assert_eq!(done, "Completed updating config for topic t.\n");
    broker.run("kafka-configs.sh --alter --topic t --delete-config remote.copy.lag.ms");
    let expected = "Dynamic configs for topic t are:\n  cleanup.policy=compact,delete sensitive=false synonyms=\
                    {DYNAMIC_TOPIC_CONFIG:cleanup.policy=compact,delete, DEFAULT_CONFIG:log.cleanup.policy=delete}\n";
    assert_eq!(broker.run("kafka-configs.sh --describe --topic t"), expected);
    for (flags, reason) in [
        ("--topic t --add-config retention.ms", "use KEY=VALUE"),
        ("--topic t", "needs --add-config"),
        ("--broker-logger 2 --add-config root=DEBUG", "broker 2 is not running"),
        ("--broker-logger 1 --add-config kafka.log=DEBUG", "does not exist. Use one of kafka,"),
        ("--entity-type users --entity-name a --add-config a=1", "`tidelog user`"),
    ] {
        let (_, error) = exits(1, &mut broker.command(&format!("kafka-configs.sh --alter {flags}")));
        assert!(error.contains(reason), "{flags}: {error}");
    }
}
