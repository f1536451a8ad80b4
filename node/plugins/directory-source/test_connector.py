"""Run these tests with `python3 -m unittest`."""

import tempfile
import unittest
from pathlib import Path

from connector import DirectorySource
from tidelog_connect import Config, Offsets, Task


class DirectorySourceTest(unittest.TestCase):
    def setUp(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = Path(directory.name)
        for name in ("a", "d", ".unfinished"):
            (self.directory / name).write_text(f"text of {name}")

    def open(self, offsets: Offsets, task: Task) -> DirectorySource:
        source = DirectorySource()
        source.open(Config(source.keys, {"directory": str(self.directory), "topic": "files"}, task), offsets)
        return source

    def test_sends_each_file_once(self) -> None:
        source = self.open(Offsets(), Task())
        self.assertEqual([record.value for record in source.poll()], ["text of a", "text of d"])
        self.assertEqual(list(source.poll()), [])

    def test_resumes_after_stored_offsets(self) -> None:
        first = next(self.open(Offsets(), Task()).poll())
        restarted = self.open(Offsets([(first.source, first.offset or {})]), Task())
        self.assertEqual([record.key for record in restarted.poll()], ["d"])

    def test_sends_a_replaced_file_again(self) -> None:
        source = self.open(Offsets([({"path": str(self.directory / "a")}, {"sent": True})]), Task())
        self.assertEqual([record.key for record in source.poll()], ["d"])
        (self.directory / "a").write_text("new")
        self.assertEqual([record.value for record in source.poll()], ["new"])

    def test_tasks_share_the_files(self) -> None:
        shares = [[record.key for record in self.open(Offsets(), Task(index, 2)).poll()] for index in (0, 1)]
        self.assertEqual(shares, [["d"], ["a"]])
