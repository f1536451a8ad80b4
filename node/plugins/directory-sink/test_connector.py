"""Run these tests with `python3 -m unittest`."""

import tempfile
import unittest
from pathlib import Path

from connector import DirectorySink
from tidelog_connect import Config, SinkRecord


class DirectorySinkTest(unittest.TestCase):
    def test_writes_a_line_for_each_value_and_rejects_line_breaks(self) -> None:
        records = [SinkRecord("orders", value) for value in ("one", "two\nlines", {"id": 3})]
        with tempfile.TemporaryDirectory() as directory:
            sink = DirectorySink()
            sink.open(Config(sink.keys, {"directory": directory}))
            sink.put(records)
            sink.flush()
            self.assertEqual(Path(directory, "orders-0.txt").read_text(), 'one\n{"id": 3}\n')
        self.assertEqual([record.rejection for record in records], [None, "the value contains a line break", None])
