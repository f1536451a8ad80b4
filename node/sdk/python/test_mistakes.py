"""The SDK runs what an author has meant, or names the mistake. It never commits a record that was not written."""

import struct
import subprocess
import tempfile
import textwrap
from pathlib import Path
from typing import Any

from test_tidelog_connect import NULL, TASK, TEXT, PluginTest, command
from tidelog_connect import Config, Key, Offsets

IMPORTS = "import asyncio, datetime, logging\nfrom tidelog_connect import *\n"
FLUSH = "def flush(self): pass\n"
PUT = "def put(self, records): pass\n"
POLL = "def poll(self): pass\n"


class MistakeTest(PluginTest):
    def script(self, base: str, body: str) -> Path:
        """Writes a connector whose class body starts at line 5."""
        script = Path(self.enterContext(tempfile.TemporaryDirectory()), "mine.py")
        members = textwrap.indent(textwrap.dedent(body).strip(), "    ")
        script.write_text(f"{IMPORTS}class Mine({base}):\n    name = 'Mine'\n{members}\nrun(Mine)\n")
        return script

    def connect(self, base: str, body: str) -> None:
        self.start(self.script(base, body))
        self.send("hello", protocols=[1])

    def run_source(self, body: str) -> None:
        self.connect("Source", body)
        self.assertEqual(self.request("open", **{"class": "Mine"}, config={}, task=TASK), {"type": "opened"})
        self.send("credit", records=1, bytes=1)

    def run_sink(self, body: str) -> None:
        self.connect("Sink", body)
        self.assertEqual(self.request("open", **{"class": "Mine"}, config={}, task=TASK), {"type": "opened"})
        row = struct.pack(">IiqqI", 0, 0, 7, 0, 0) + NULL + struct.pack(">Bii", TEXT, -1, 1) + b"a" + bytes(4)
        self.send("put", row, id=1, count=1, topics=["in"])


class ClassTest(MistakeTest):
    def describe(self, base: str, body: str) -> str:
        """Returns the error, which is empty if the class is accepted."""
        arguments = [*command(self.script(base, body)), "--describe"]
        result = subprocess.run(arguments, capture_output=True, text=True, check=False)
        return result.stderr if result.returncode else ""

    def test_class_that_cannot_work_is_refused(self) -> None:
        for base, body, text in [
            ("Source", "def pol(self): pass", "Mine must define poll; rename pol"),
            ("Sink", PUT, "Mine must define flush"),
            ("Sink", FLUSH + "def put(self, records): yield", "Mine.put is a generator"),
            ("Sink", PUT + "async def flush(self): yield", "Mine.flush is a generator"),
            ("Source", POLL + "def open(self, config): pass", "use open(self, config, offsets)"),
            ("Source", POLL + "keys = (Key('a'))", "Mine.keys must be a tuple of Key"),
            ("Source", POLL + "aliases = ('a')", "Mine.aliases must be a tuple of str"),
            ("Source", POLL + "keys = [Key('a', type=int)]", "the key a has the type"),
            ("Source", POLL + "def comitted(self, records): pass", "rename it to committed"),
            ("Source", POLL + "def start(self, config): pass", "rename it to open"),
            ("Source", POLL + "can_reply = True", "rename it to can_replay"),
            ("Sink", PUT + FLUSH + "def flush_due(self): pass", "add `own_flush = True`"),
        ]:
            with self.subTest(text):
                self.assertIn(text, self.describe(base, body))

    def test_helpers_with_similar_names_are_accepted(self) -> None:
        body = "def start(self): pass\ndef _commit(self): pass\ndef poll(self): self.start()"
        self.assertEqual(self.describe("Source", body), "")
        self.assertEqual(self.describe("Sink", PUT + "def open(self, config): self.flush = print"), "")

    def test_unused_method_does_not_stop_a_task(self) -> None:
        self.connect("Source", POLL + "def stop(self): pass")
        self.assertIn("rename it to close", self.receive()["message"])
        self.assertEqual(self.request("open", **{"class": "Mine"}, config={}, task=TASK), {"type": "opened"})

    def test_wrong_results_of_checks_are_named(self) -> None:
        self.connect("Source", POLL + "def validate(self, config): return False\ndef check_offset(self, *_): pass")
        checked = self.request("check_offset", **{"class": "Mine"}, config={}, partition={}, offset={})
        self.assertIn("check_offset must return the offset", checked["error"])
        self.send("validate", **{"class": "Mine"}, config={})
        self.expect_failure("bug", "validate must return a dict")

    def test_list_default_and_source_with_number_keys(self) -> None:
        self.assertEqual(Config([Key("a", type="list", default=["x", "y"])], {})["a"], ["x", "y"])
        source: Any = {2: 0, 10: 0}
        self.assertEqual(Offsets([({"2": 0, "10": 0}, {"n": 1})]).get(source), {"n": 1})


class SinkMistakeTest(MistakeTest):
    def test_async_methods_share_a_loop_that_also_runs_between_calls(self) -> None:
        self.run_sink("""
            def open(self, config): self.queue = asyncio.Queue()
            async def write(self):
                await asyncio.sleep(0.01)
                logging.info("wrote %s", (await self.queue.get()).value)
            async def put(self, records):
                await self.queue.put(records[0])
                self.writer = asyncio.create_task(self.write())
            async def flush(self):
                await self.writer
                logging.info("flush")
        """)
        self.assertEqual({self.receive().get("message") for _ in range(2)}, {None, "wrote a"})
        self.assertEqual((self.request("flush")["message"], self.receive()), ("flush", {"type": "flushed"}))

    def test_work_that_would_never_run_fails_before_the_records_are_accepted(self) -> None:
        for body, text in [
            ("def put(self, records): return (print(it) for it in records)", "put has returned a generator"),
            ("def put(self, records): return map(print, records)", "put has returned a generator"),
            ("def put(self, records): asyncio.sleep(0)", "'sleep' was never awaited in put"),
            ("async def put(self, records): asyncio.sleep(0)", "'sleep' was never awaited in put"),
            ("async def put(self, records): asyncio.create_task(self.write()); await asyncio.sleep(0.01)", "Zero"),
        ]:
            with self.subTest(body):
                self.run_sink(f"{FLUSH}async def write(self): 1 / 0\n{body}")
                self.expect_failure("bug", text)

    def test_flush_due_returns_positions(self) -> None:
        own = f"own_flush = True\n{FLUSH}def put(self, records): self.last = records[-1]\nlast = None\n"
        self.run_sink(own + "async def flush_due(self): return self.last and self.last.next_position()")
        self.assertEqual(self.receive()["type"], "accepted")
        self.assertEqual(self.receive()["offsets"], [{"topic": "in", "partition": 0, "offset": 8}])
        self.run_sink(own + "def flush_due(self): return self.last and [self.last]")
        self.receive()
        self.expect_failure("bug", "flush_due must return the next_position() of records, not SinkRecord")


class SourceMistakeTest(MistakeTest):
    def test_poll_may_be_async_or_return_one_record(self) -> None:
        for body in [
            "async def poll(self): yield Record('t', await asyncio.sleep(0, 'value'))",
            "async def poll(self): return [Record('t', 'value')]",
            "def poll(self): return Record('t', 'value')",
        ]:
            self.run_source(body)
            self.expect_batch(0, 1)
            self.assertIn(b"value", self.body)

    def test_wrong_results_of_poll_are_named(self) -> None:
        for body, text in [
            ("def poll(self): return 3", "poll must return Record objects or None, not int"),
            ("def poll(self): yield {}", "not dict (mine.py, line 5)"),
            ("def poll(self): yield from (); return [Record('t', 1)]", "the records that it returns would be lost"),
        ]:
            self.run_source(body)
            self.expect_failure("bug", text)

    def test_record_that_cannot_be_encoded_is_a_bad_record_with_its_offset(self) -> None:
        for fields, reason in [
            ("{'a': [1, float('nan')]}", "cannot encode the value['a'][1]: Out of range"),
            ("'\\ud800'", "cannot encode the value: "),
            ("1, key=datetime.date.today()", "cannot encode the key: date is not a JSON type (mine.py, line 5)"),
            ("1, timestamp=1.7e9", "the timestamp 1700000000.0 is not in milliseconds"),
            ("1, timestamp=datetime.datetime.now()", "has no time zone"),
            ("1, timestamp='1'", "the timestamp must be an int"),
            ("1, partition=2**31", "the partition 2147483648 is negative or too large"),
            ("1, headers={'h': {1}}", "cannot encode the header 'h'"),
            ("1, headers=['ab']", "the headers must be a dict or a list of pairs"),
            ("b'raw', rejection='not a row'", "not a row"),
        ]:
            with self.subTest(fields):
                self.run_source(f"def poll(self): yield Record('t', {fields}, offset={{'n': 1}})")
                schema = self.expect_batch(0, 1)["schemas"][-1]
                self.assertEqual(schema["name"], "tidelog.connect.Rejected")
                self.assertIn(reason, schema["doc"])
                self.assertIn(b'{"n":1}', self.body)

    def test_timestamps_and_headers_are_converted(self) -> None:
        for timestamp in ["1.7e12 + 0.5", "datetime.datetime.fromtimestamp(1.7e9, datetime.timezone.utc)"]:
            self.run_source(f"def poll(self): yield Record('t', None, timestamp={timestamp}, headers={{'row': 12}})")
            self.expect_batch(0, 1)
            self.assertEqual(struct.unpack_from(">q", self.body, 8), (1_700_000_000_000,))
            self.assertTrue(self.body.endswith(b"\0\0\0\3row\0\0\0\00212"))

    def test_offset_that_changes_when_it_is_stored_gets_a_warning(self) -> None:
        self.run_source("def poll(self): yield Record('t', None, offset={0: 5})")
        self.assertIn("the offset {0: 5} will be {'0': 5} after a restart", self.receive()["message"])
