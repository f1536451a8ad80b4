"""Connectors as Kafka's quick start has them: its own three files, run by Java's worker and by ours, and what a user does next."""

import json
import os
import pathlib
import random
import subprocess
import sys
import time
import urllib.error
import urllib.request

import sinks
from harness import TIDELOG, Broker, Server, free_address, free_port, jars, scratch_directory, stop_all, wait_until
from harness.checks import Checks, expect_equal

JAVA = ("java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")
#: In seconds.
PATIENCE = 60
#: As Kafka ships them (`config/connect-*.properties`), but for the broker's port and the place of positions.
WORKER = """
bootstrap.servers={address}
key.converter=org.apache.kafka.connect.json.JsonConverter
value.converter=org.apache.kafka.connect.json.JsonConverter
key.converter.schemas.enable=true
value.converter.schemas.enable=true
offset.storage.file.filename=connect.offsets
offset.flush.interval.ms=10000
plugin.path=libs/connect-file-3.2.0.jar
"""
SOURCE = "name=local-file-source\nconnector.class=FileStreamSource\ntasks.max=1\nfile=test.txt\ntopic=connect-test\n"
SINK = "name=local-file-sink\nconnector.class=FileStreamSink\ntasks.max=1\nfile=test.sink.txt\ntopics=connect-test\n"
LINES = ["foo", "bar", "", 'quotes " and \\ and / and\ttabs', "äöü €", "😀", "\x01\x1b\x7f", "windows\r", "last"]


class Worker(Server):
    """A worker in a directory of its own."""

    def __init__(self, directory, address, worker=WORKER, source=SOURCE, sink=SINK):
        super().__init__(directory)
        texts = {"worker": worker.format(address=address), "source": source, "sink": sink}
        for name, text in texts.items():
            (self.directory / f"{name}.properties").write_text(text)
        self.files = [f"{name}.properties" for name, text in texts.items() if text]

    def command(self):
        return [*self.arguments, *self.files]

    def start(self, *command, environment=None):
        self.arguments = command
        self.environment |= environment or {}
        self.spawn()

    def read(self, name="test.sink.txt"):
        file = self.directory / name
        return file.read_bytes() if file.exists() else b""


def until(what, done):
    begin = time.monotonic()
    wait_until(done, what, PATIENCE, max_pause=0.02)
    return time.monotonic() - begin


def topic(program, node):
    command = [program, "consume", "connect-test", "--from-beginning", "--exit-at-end", "--format", r"%k|%s|%h\n"]
    return subprocess.run([*command, "--bootstrap-server", node.address], capture_output=True, timeout=30, check=True).stdout


def quick_start(checks, program, directory, jars):
    """The same three files by Java's worker and by ours, each on a node of its own."""
    text = "\n".join(LINES).encode() + b"\nhalf a line"
    written, topics = {}, {}
    with Broker() as java_node, Broker() as node:
        # Both want the same port for REST.
        other = f"{WORKER}listeners=http://127.0.0.1:{free_port()}\n"
        java, ours = Worker(directory / "java", java_node.address, worker=other), Worker(directory / "ours", node.address)
        for worker in (java, ours):
            (worker.directory / "test.txt").write_bytes(text)
        java.start(*JAVA, "org.apache.kafka.connect.cli.ConnectStandalone", environment={"CLASSPATH": f"{jars}/*"})
        try:
            ours.start(program, "connect", "standalone")
            with checks.check("connect: the quick start's files, as written: lines go through the topic into the other file") as seen:
                took = until("the last line", lambda: b"last\n" in ours.read())
                seen.append(f"within {took * 1000:.0f} ms of the start")
            with checks.check("connect: the topic holds, byte for byte, what Java's worker writes, and so does the file"):
                until("Java's last line", lambda: b"last\n" in java.read())
                expect_equal(topic(program, java_node), topic(program, node))
                expect_equal(java.read(), ours.read())
        finally:
            # It saves positions as it ends.
            java.stop()
        with checks.check("connect: a line that is appended appears, and half a line waits for its end"):
            assert b"half" not in ours.read()
            with open(ours.directory / "test.txt", "ab") as file:
                file.write(b" and its end\nmore\n")
            until("more", lambda: b"half a line and its end\nmore\n" in ours.read())
        with checks.check("connect: SIGTERM ends it within 2 s, and the next one goes on where it was"):
            begin = time.monotonic()
            stop_all([ours])
            assert time.monotonic() - begin < 2
            before = ours.read()
            with open(ours.directory / "test.txt", "ab") as file:
                file.write(b"meanwhile\n")
            ours.start(program, "connect", "standalone")
            until("meanwhile", lambda: b"meanwhile" in ours.read())
            expect_equal(before + b"meanwhile\n", ours.read())
        with checks.check("connect: it goes on from the positions of Java's worker, and leaves its file alone"):
            kept = java.read("connect.offsets")
            assert b"position" in kept, kept
            before = java.read()
            with open(java.directory / "test.txt", "ab") as file:
                file.write(b" and its end\nmore\n")
            java.start(program, "connect", "standalone")
            until("more", lambda: java.read().endswith(b"more\n"))
            # Java counts letters where we count bytes: at most the last lines come again.
            assert java.read().startswith(before) and java.read().count(b"foo\n") == 1, java.read()
            java.stop()
            expect_equal(kept, java.read("connect.offsets"))
            assert (java.directory / "connect.offsets.tidelog").exists()
        ours.kill()


#: Each line becomes a field of an object, under another topic's name, with a header; what came from other topics would be left out.
TRANSFORMS = """
transforms=drop,hoist,stamp,mark,route
transforms.drop.type=org.apache.kafka.connect.transforms.Filter
transforms.drop.predicate=other
transforms.hoist.type=org.apache.kafka.connect.transforms.HoistField$Value
transforms.hoist.field=line
transforms.stamp.type=org.apache.kafka.connect.transforms.InsertField$Value
transforms.stamp.static.field=origin
transforms.stamp.static.value=quick start
transforms.mark.type=org.apache.kafka.connect.transforms.InsertHeader
transforms.mark.header=version
transforms.mark.value.literal=1.50
transforms.route.type=org.apache.kafka.connect.transforms.RegexRouter
transforms.route.regex=(.*)-raw
transforms.route.replacement=$1
predicates=other
predicates.other.type=org.apache.kafka.connect.transforms.predicates.TopicNameMatches
predicates.other.pattern=other-.*
"""


def transforms(checks, program, directory, jars):
    with checks.check("connect: transforms and predicates leave in the topic, byte for byte, what Java's worker leaves"):
        topics = []
        source = SOURCE.replace("topic=connect-test", "topic=connect-test-raw") + TRANSFORMS
        for name, command in (("java", JAVA + ("org.apache.kafka.connect.cli.ConnectStandalone",)), ("ours", (program, "connect", "standalone"))):
            with Broker() as node:
                settings = f"{WORKER}listeners=http://127.0.0.1:{free_port()}\n"
                worker = Worker(directory / f"{name}-transforms", node.address, settings, source, "")
                (worker.directory / "test.txt").write_text("\n".join(LINES) + "\n")
                worker.start(*command, environment={"CLASSPATH": f"{jars}/*"})
                subprocess.run([program, "topic", "create", "connect-test", "--bootstrap-server", node.address], check=True, capture_output=True)
                until("the last line", lambda: b'"last"' in topic(program, node))
                topics.append(topic(program, node))
                worker.stop()
        expect_equal(*topics)
        assert b"quick start" in topics[0] and b"version" in topics[0], topics[0]


def kills(checks, program, directory):
    """Lines are written while workers and the broker are killed. Two workers share the sink, and one file."""
    rng = random.Random(1)
    with Broker() as node:
        worker = WORKER.replace("interval.ms=10000", "interval.ms=200")
        first = Worker(directory / "first", node.address, worker=worker)
        sink = SINK.replace("test.sink.txt", str(first.directory / "test.sink.txt"))
        second = Worker(directory / "second", node.address, worker=worker, source="", sink=sink)
        count = 0
        with checks.check("connect: workers and the broker are killed with -9, two share the sink: no line is lost or torn") as seen:
            subprocess.run(
                [program, "topic", "create", "connect-test", "--partitions", "2", "--bootstrap-server", node.address],
                check=True, capture_output=True,
            )
            for one in (first, second):
                one.start(program, "connect", "standalone")
            with open(first.directory / "test.txt", "ab", buffering=0) as file:
                for turn in range(8):
                    for _ in range(30):
                        lines = [f"{number} {'x' * rng.randrange(200)}\n" for number in range(count, count + 500)]
                        file.write("".join(lines).encode())
                        count += len(lines)
                        time.sleep(0.01)
                    if turn % 4 == 3:
                        node.kill_and_restart()
                    else:
                        one = (first, second)[turn % 2]
                        one.kill()
                        one.start(program, "connect", "standalone")
            wanted = set((first.directory / "test.txt").read_bytes().splitlines())
            until("every line", lambda: wanted <= set(first.read().splitlines()))
            arrived = first.read().splitlines()
            expect_equal(set(), set(arrived) - wanted)
            seen.append(f"{count} lines, {len(arrived) - count} twice")
        for one in (first, second):
            one.kill()


#: Where settings stand that are not written in the files of connectors.
PROVIDERS = """config.providers=env,file
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
"""


def members(program, node):
    command = [program, "group", "describe", "connect-s", "--json", "--bootstrap-server", node.address]
    told = json.loads(subprocess.run(command, capture_output=True, timeout=30, check=True).stdout)
    return told["members"] if told["state"] == "Stable" else []


def joins(checks, program, directory):
    """A second process comes to share a sink whose positions are seldom saved, and whose file and topics stand elsewhere."""
    with checks.check("connect: another process joins a sink that reads a pattern of topics, and no line comes twice"), Broker() as node:
        subprocess.run([program, "topic", "create", "connect-test", "--partitions", "2", "--bootstrap-server", node.address], check=True, capture_output=True)
        worker = WORKER.replace("interval.ms=10000", "interval.ms=60000") + PROVIDERS
        sink = "name=s\nconnector.class=FileStreamSink\nfile=${file:names:out}\ntopics.regex=${env:TOPICS}\n"
        first = Worker(directory / "early", node.address, worker=worker, sink=sink)
        second = Worker(directory / "late", node.address, worker=worker, source="", sink=sink)
        for one in (first, second):
            (one.directory / "names").write_text("out=test.sink.txt\n")
        count = 0

        def write():
            nonlocal count
            with open(first.directory / "test.txt", "a") as file:
                file.writelines(f"{number}\n" for number in range(count, count + 100))
            count += 100
            time.sleep(0.05)

        def arrived():
            return sorted(int(line) for one in (first, second) for line in one.read().splitlines())

        write()
        first.start(program, "connect", "standalone", environment={"TOPICS": "connect-t.*"})
        until("the first lines", lambda: arrived())
        for _ in range(10):
            write()
        until("all lines", lambda: len(arrived()) >= count)
        second.start(program, "connect", "standalone", environment={"TOPICS": "connect-t.*"})
        until("both are members", lambda: len(members(program, node)) == 2)
        for _ in range(10):
            write()
        until("all lines", lambda: len(arrived()) >= count)
        expect_equal(list(range(count)), arrived())


def beside_a_node(checks, program, directory):
    with checks.check("connect: `tidelog node --connect` runs the same files beside the broker"):
        worker = Worker(directory / "beside", free_address())
        (worker.directory / "test.txt").write_text("one\ntwo\n")
        worker.start(program, "node", "--listen", "127.0.0.1:0", "--data-dir", "data", "--connect")
        try:
            until("two", lambda: worker.read() == b"one\ntwo\n")
            stop_all([worker])
            assert " ERROR " not in worker.log(), worker.log()
        finally:
            worker.kill()


def bad_records(checks, program, directory):
    """Records that are no envelopes of JSON, among others that are."""
    envelope = '{{"schema":{{"type":"string","optional":false}},"payload":"{}"}}'
    lines = "\n".join([envelope.format("one"), "garbage", envelope.format("two")]) + "\n"
    tolerates = "errors.tolerance=all\nerrors.deadletterqueue.topic.name=letters\nerrors.deadletterqueue.context.headers.enable=true\n"
    with Broker() as node:
        server = ("--bootstrap-server", node.address)
        subprocess.run([program, "produce", "connect-test", *server], input=lines, text=True, check=True, capture_output=True)
        with checks.check("connect: a record that cannot be read ends a sink behind all before it, and the status names it"):
            port = free_port()
            worker = Worker(directory / "strict", node.address, worker=f"{WORKER}listeners=http://127.0.0.1:{port}\n", source="")
            worker.start(program, "connect", "standalone")
            status = f"http://127.0.0.1:{port}/connectors/local-file-sink/tasks/0/status"
            until("REST", lambda: serves(port))
            until("it fails", lambda: b"FAILED" in urllib.request.urlopen(status, timeout=10).read())
            assert "offset 1 of connect-test-0" in json.load(urllib.request.urlopen(status, timeout=10))["trace"]
            expect_equal(b"one\n", worker.read())
            worker.stop()
        with checks.check("connect: with errors.tolerance=all it becomes a dead letter, and the others go on"):
            worker = Worker(directory / "tolerant", node.address, source="", sink=SINK.replace("sink\n", "tolerant\n", 1) + tolerates)
            worker.start(program, "connect", "standalone")
            until("two", lambda: worker.read() == b"one\ntwo\n")
            command = [program, "consume", "letters", "--from-beginning", "--max-messages", "1", "--format", r"%s|%h\n", *server]
            letter = subprocess.run(command, capture_output=True, text=True, timeout=30, check=True).stdout
            assert letter.startswith("garbage|") and "__connect.errors.offset" in letter, letter
            worker.stop()
        with checks.check("connect: a line that a transform of a source cannot take becomes a dead letter, too"):
            cast = "transforms=cast\ntransforms.cast.type=Cast$Value\ntransforms.cast.spec=int64\n"
            source = SOURCE.replace("connect-test", "numbers") + cast + tolerates.replace("=letters", "=no-numbers")
            worker = Worker(directory / "cast", node.address, source=source, sink="")
            (worker.directory / "test.txt").write_text("1\nx\n3\n")
            worker.start(program, "connect", "standalone")

            def read(topic, count):
                command = [program, "consume", topic, "--from-beginning", "--max-messages", str(count), "--format", r"%s|%h\n", *server]
                return subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stdout

            until("both topics", lambda: {"numbers", "no-numbers"} <= set(subprocess.run([program, "topic", "list", *server], capture_output=True, text=True, timeout=30, check=True).stdout.split()))
            letter = read("no-numbers", 1)
            assert '"payload":"x"' in letter and "TRANSFORMATION" in letter and "test.txt" in letter, letter
            expect_equal(['"payload":1}|', '"payload":3}|'], [line[line.index('"payload"'):] for line in read("numbers", 2).splitlines()])
            worker.stop()
        with checks.check("connect: a line that is too long for its topic is left out with errors.tolerance=all, and nobody else takes the worker's positions"):
            source, sink = SOURCE.replace("connect-test", "short"), SINK.replace("connect-test", "short")
            worker = Worker(directory / "long", node.address, source=source + "errors.tolerance=all\n", sink=sink)
            (worker.directory / "test.txt").write_text("one\n" + "x" * 3_000_000 + "\ntwo\n")
            worker.start(program, "connect", "standalone")
            until("two", lambda: worker.read() == b"one\ntwo\n")
            first, log = worker.process, worker.log()
            worker.start(program, "--log", "error", "connect", "standalone")
            expect_equal(1, worker.process.wait(timeout=20))
            assert "another worker has locked" in worker.log()[len(log):], worker.log()
            worker.process = first
            worker.stop()


SOURCE_A = {"connector.class": "FileStreamSource", "file": "in.txt", "topic": "ta"}
SINK_N = {"connector.class": "FileStreamSink", "file": "out.txt", "topics": "ta"}
#: Requests one after the other, and how long what they begin may take before the next, in seconds.
CALLS = (
    ("POST", "/connectors", {"name": "a", "config": SOURCE_A}, 1),
    ("POST", "/connectors", {"name": "a", "config": SOURCE_A}, 0),
    ("POST", "/connectors", {"name": "b", "config": {"connector.class": "Nope"}}, 0),
    ("POST", "/connectors", {"name": "b", "config": {**SOURCE_A, "name": "c"}}, 0),
    ("GET", "/connectors", None, 0),
    ("GET", "/connectors/a", None, 0),
    ("GET", "/connectors/a/config", None, 0),
    ("GET", "/connectors/a/status", None, 0),
    ("GET", "/connectors/a/tasks/0/status", None, 0),
    ("GET", "/connectors/a/tasks/7/status", None, 0),
    ("GET", "/connectors/nope", None, 0),
    ("GET", "/connectors/nope/status", None, 0),
    ("GET", "/connectors?expand=status&expand=info", None, 0),
    ("GET", "/connectors?expand=nothing", None, 0),
    ("PUT", "/connectors/a/pause", None, 1),
    ("GET", "/connectors/a/status", None, 0),
    ("PUT", "/connectors/a/resume", None, 1),
    ("GET", "/connectors/a/status", None, 0),
    ("PUT", "/connectors/a/config", {**SOURCE_A, "topic": "tb"}, 1),
    ("PUT", "/connectors/n/config", SINK_N, 1),
    ("PUT", "/connectors/n/config", {**SINK_N, "name": "x"}, 0),
    ("PATCH", "/connectors/n/config", {"file": None, "tasks.max": "1"}, 1),
    ("PATCH", "/connectors/nope/config", {"file": None}, 0),
    ("POST", "/connectors/n/restart?includeTasks=true", None, 1),
    ("POST", "/connectors/n/restart", None, 1),
    ("POST", "/connectors/n/tasks/0/restart", None, 1),
    ("PUT", "/connectors/n/stop", None, 1),
    ("GET", "/connectors/n/status", None, 0),
    ("GET", "/connectors/n", None, 0),
    ("GET", "/connectors/n/offsets", None, 0),
    ("PATCH", "/connectors/n/offsets", {"offsets": [{"partition": {"kafka_topic": "ta", "kafka_partition": "0"}, "offset": {"kafka_offset": "0"}}]}, 0),
    ("GET", "/connectors/n/offsets", None, 0),
    ("PATCH", "/connectors/n/offsets", {"offsets": [{"partition": {"kafka_topic": "ta", "kafka_partition": 0}, "offset": None}]}, 0),
    ("GET", "/connectors/n/offsets", None, 0),
    ("PATCH", "/connectors/n/offsets", {"offsets": [{"partition": {"kafka_topic": "ta"}, "offset": None}]}, 0),
    ("PATCH", "/connectors/n/offsets", {"offsets": []}, 0),
    ("DELETE", "/connectors/n/offsets", None, 0),
    ("DELETE", "/connectors/a/offsets", None, 0),
    ("PUT", "/connectors/a/stop", None, 1),
    ("GET", "/connectors/a/offsets", None, 0),
    ("PATCH", "/connectors/a/offsets", {"offsets": [{"partition": {"filename": "in.txt"}, "offset": {"position": 1}}]}, 0),
    ("GET", "/connectors/a/offsets", None, 0),
    ("DELETE", "/connectors/a/offsets", None, 0),
    ("GET", "/connectors/a/offsets", None, 0),
    ("GET", "/connectors/nope/offsets", None, 0),
    ("PUT", "/connectors/n/topics/reset", None, 0),
    ("PUT", "/connector-plugins/FileStreamSink/config/validate", SOURCE_A, 0),
    ("GET", "/connector-plugins/Nope/config", None, 0),
    ("DELETE", "/connectors/n", None, 0),
    ("DELETE", "/connectors/n", None, 0),
    ("DELETE", "/connectors", None, 0),
    ("GET", "/nope", None, 0),
)


def ask(port, method, path, body=None):
    """The status code and the body, without what each worker says in its own words."""
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", method=method, data=body and json.dumps(body).encode())
    request.add_header("Content-Type", "application/json")
    try:
        with urllib.request.urlopen(request, timeout=30) as answer:
            code, text = answer.status, answer.read()
    except urllib.error.HTTPError as refused:
        code, text = refused.code, refused.read()

    def common(value):
        if isinstance(value, list):
            return [common(one) for one in value]
        if isinstance(value, dict):
            own = ("version", "worker_id", "message", "trace", "tasks_stopping")
            own += ("mark", "head", "start", "inode", "modified", "finished")
            return {key: common(one) for key, one in value.items() if key not in own}
        return value

    return code, common(json.loads(text)) if text else None


def definitions(port, plugin):
    """The keys of a connector: what each is, how important, and what counts without it."""
    config = {"connector.class": plugin, "name": "x", "topics": "t", "topic": "t", "file": "f"}
    config |= {"transforms": "one", "transforms.one.type": "org.apache.kafka.connect.transforms.InsertField$Value", "transforms.one.topic.field": "t"}
    config |= {"predicates": "is", "predicates.is.type": "org.apache.kafka.connect.transforms.predicates.TopicNameMatches", "predicates.is.pattern": "t"}
    code, answer = ask(port, "PUT", f"/connector-plugins/{plugin}/config/validate", config)
    expect_equal((200, 0), (code, answer["error_count"]))
    keys = [config["definition"] for config in answer["configs"]]
    plain = {key["name"] for key in keys if not key["name"].startswith(("transforms.", "predicates."))}
    expect_equal(plain, {key["name"] for key in ask(port, "GET", f"/connector-plugins/{plugin}/config")[1]})
    # Ours is as many replicas as the broker makes by default, and converters are the worker's.
    own = ("errors.deadletterqueue.topic.replication.factor", "key.converter", "value.converter")
    return {key["name"]: (key["type"], key["importance"], key["name"] in own or key["default_value"]) for key in keys}


def rest(checks, program, directory, jars):
    with checks.check("connect: REST answers as Java's worker does, call by call") as seen:
        answers, known = [], []
        for name, command in (("java", JAVA + ("org.apache.kafka.connect.cli.ConnectStandalone",)), ("tidelog", (program, "connect", "standalone"))):
            with Broker() as node:
                port = free_port()
                listeners = f"listeners=http://127.0.0.1:{port}\nplugin.discovery=service_load\n"
                worker = Worker(directory / f"rest-{name}", node.address, worker=WORKER + listeners, source="", sink="")
                (worker.directory / "in.txt").write_text("hi\n")
                worker.start(*command, environment={"CLASSPATH": f"{jars}/*"})
                try:
                    until("REST", lambda: serves(port))
                    answers.append([])
                    for method, path, body, pause in CALLS:
                        answers[-1].append(ask(port, method, path, body))
                        time.sleep(pause)
                    known.append({plugin: definitions(port, plugin) for plugin in ("FileStreamSource", "FileStreamSink")})
                finally:
                    worker.kill()
        for (method, path, *_), java, ours in zip(CALLS, *answers):
            expect_equal((method, path, *java), (method, path, *ours))
        java, ours = known
        for plugin, keys in ours.items():
            both = keys.keys() & java[plugin].keys()
            assert len(both) > 10, both
            expect_equal({key: java[plugin][key] for key in both}, {key: keys[key] for key in both})
        seen.append(f"{len(CALLS)} calls")


def commands(checks, program, directory):
    """A connector from its file to its end, by `tidelog connector`."""
    with Broker() as node, checks.check("connect: `tidelog connector` applies files, twice alike, and shows what is") as seen:
        port = free_port()
        settings = f"{WORKER}listeners=http://:{port}\ntidelog.rest.auth=us:hush\n"
        worker = Worker(directory / "commands", node.address, worker=settings, source="", sink="")
        (worker.directory / "test.txt").write_text("one\ntwo\n")
        (worker.directory / "source").write_text(SOURCE)
        sink = {"connector.class": "FileStreamSink", "file": "out", "topics": "connect-test", "the.token": "hush"}
        (worker.directory / "sink").write_text(json.dumps({"name": "a sink/1", "config": sink, "initial_state": "PAUSED"}))
        worker.start(program, "connect", "standalone")
        until("REST, which asks who we are", lambda: status(port) == 401)

        def run(*arguments, code=0, account="us:hush@"):
            environment = {**os.environ, "TIDELOG_CONNECT_URL": f"http://{account}127.0.0.1:{port}"}
            command = [program, "--log", "error", "connector", *arguments]
            done = subprocess.run(command, cwd=worker.directory, env=environment, capture_output=True, text=True, timeout=120)
            expect_equal((arguments, code), (arguments, done.returncode))
            assert "hush" not in done.stdout + done.stderr
            assert code == 0 or done.stdout or done.stderr.count("\n") == 1, done.stderr
            return done.stdout + done.stderr

        for account in ("", "us:hush!@", "us:hus@"):
            assert "USER:PASSWORD@HOST" in run("list", code=1, account=account)
        files, made = ("source", "sink"), "local-file-source: {0}\na sink/1: {0}\n"
        expect_equal(made.format("would be created"), run("diff", *files, code=1))
        expect_equal(made.format("valid"), run("validate", *files).replace("  the.token is unknown and will be ignored\n", ""))
        for what in ("created", "unchanged"):
            expect_equal(made.format(what), run("apply", *files))
        expect_equal(made.format("unchanged"), run("diff", *files))
        until("it is paused", lambda: "PAUSED" in run("status", "a sink/1"))
        run("resume", "a sink/1")
        until("two", lambda: worker.read("out") == b"one\ntwo\n")
        (worker.directory / "sink").write_text(json.dumps({"name": "a sink/1", "config": {**sink, "the.token": "hush!", "tasks.max": 2}}))
        assert "the.token: changed (value hidden)" in run("diff", "sink", code=1)
        expect_equal("a sink/1: changed: tasks.max, the.token\n", run("apply", "sink"))
        until("both tasks run", lambda: "2 of 2 running" in run("list"))
        assert "stop" in run("offsets", "a sink/1", "--reset", code=1)
        run("stop", "a sink/1")
        until("its offsets", lambda: run("offsets", "a sink/1") == "kafka_partition=0 kafka_topic=connect-test  kafka_offset=2\n")
        run("offsets", "a sink/1", "--reset")
        run("resume", "a sink/1")
        until("all comes again", lambda: worker.read("out") == b"one\ntwo\n" * 2)
        (worker.directory / "sink").write_text('{"name": "a sink/1", "connector.class": "FileStreamSink", "topic": "t"}')
        assert "did you mean topics?" in run("validate", "sink", code=1)
        assert "add topics=" in run("apply", "sink", code=1)
        run("delete", "a sink/1")
        assert "connector list" in run("status", "a sink/1", code=1)
        worker.stop()
        assert "--url" in run("list", code=1)
        seen.append("19 commands, to a worker that asks for a password")


#: Of `kc`, which others wrote for Java's worker: all its commands but `validate-config`, which sends a text where an object belongs.
KC = (
    ("info",),
    ("list-plugins",),
    ("create", "-d", json.dumps({"name": "s", "config": {"connector.class": "FileStreamSink", "topics": "t", "file": "out"}})),
    ("update", "a", "-d", json.dumps({"connector.class": "FileStreamSource", "topic": "t", "file": "in.txt"})),
    ("list", "--expand", "status"),
    ("get", "s"),
    ("config", "s"),
    ("status", "s"),
    ("list-tasks", "s"),
    ("task-status", "s", "0"),
    ("list-topics", "s"),
    ("reset-topics", "s"),
    ("pause", "s"),
    ("resume", "--all"),
    ("restart", "s", "--include-tasks"),
    ("restart-task", "s", "0"),
    ("delete", "--all"),
)


def kafka_connect_py(checks, program, directory):
    with Broker() as node, checks.check("connect: every command of kafka-connect-py does what it says") as seen:
        port = free_port()
        worker = Worker(directory / "kc", node.address, worker=f"{WORKER}listeners=http://127.0.0.1:{port}\n", source="", sink="")
        worker.start(program, "connect", "standalone")
        until("REST", lambda: serves(port))
        kc = (pathlib.Path(sys.executable).parent / "kc", "--url", f"http://127.0.0.1:{port}")
        for command in KC:
            done = subprocess.run([*kc, *command], capture_output=True, text=True, timeout=60)
            # It ends with 0 whatever happens.
            assert not any(sign in done.stdout + done.stderr for sign in ("Error", "error", "Oops")), (command, done)
        expect_equal((200, []), ask(port, "GET", "/connectors"))
        worker.stop()
        seen.append(f"{len(KC)} commands")


def status(port):
    try:
        return ask(port, "GET", "/connectors")[0]
    except OSError:
        return None


def serves(port):
    try:
        return ask(port, "GET", "/connectors")[0] == 200
    # Java's first answers are pages for people.
    except (OSError, ValueError):
        return False


def mistakes(checks, program, directory):
    """What is refused at once, in one sentence that has the cure."""
    cases = {
        "an unknown class": (SOURCE.replace("FileStreamSource", "FileStreamSorce"), "did you mean FileStreamSource?"),
        "a class that is not here": (SOURCE.replace("FileStreamSource", "io.debezium.connector.oracle.OracleConnector"), "does not load Java connectors"),
        "no file": (SOURCE.replace("file=", "fil="), "add file="),
        "a transform without a class": (SOURCE + "transforms=a\n", "transforms.a.type"),
        "broken JSON": ('{"name": "a",', "invalid JSON"),
    }
    for what, (source, cure) in cases.items():
        with checks.check(f"connect: {what}: one sentence with the cure, and exit code 1"):
            worker = Worker(directory / "mistakes", free_address(), source=source, sink="")
            worker.start(program, "--log", "error", "connect", "standalone")
            expect_equal(1, worker.process.wait(timeout=20))
            said = worker.log(worker.log_start).strip()
            assert "\n" not in said and cure in said, said


def main():
    program, directory, libraries = TIDELOG, scratch_directory(), jars("connect.xml")
    checks = Checks()
    mistakes(checks, program, directory)
    quick_start(checks, program, directory, libraries)
    transforms(checks, program, directory, libraries)
    kills(checks, program, directory)
    joins(checks, program, directory)
    beside_a_node(checks, program, directory)
    bad_records(checks, program, directory)
    commands(checks, program, directory)
    kafka_connect_py(checks, program, directory)
    rest(checks, program, directory, libraries)
    sinks.over_http(checks, program, directory, lambda name, address, more: Worker(directory / name, address, WORKER + more, "", ""), until)
    sys.exit(1 if checks.failed else 0)


main()
