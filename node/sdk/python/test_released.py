"""Connectors and tests that were written against a release of the Python SDK or package must keep working."""

import importlib
import inspect
import sys
import unittest
from pathlib import Path
from unittest import mock

import tidelog_connect

SDK = Path(__file__).resolve().parent.parent
PACKAGE = SDK.parent / "deploy" / "python"


def parameters(function: object) -> list[str]:
    """Returns the parameters as in a definition without annotations, such as `default=None` and `*connectors`."""
    assert callable(function)
    signature = inspect.signature(function)
    bare = [parameter.replace(annotation=parameter.empty) for parameter in signature.parameters.values()]
    return [("keyword " if it.kind is it.KEYWORD_ONLY else "") + str(it) for it in bare]


def resolve(module: object, path: str) -> object:
    """Returns an attribute of the module. An attribute that is only annotated has no value, and gives None."""
    value = module
    for name in path.split("."):
        is_annotated = any(name in getattr(base, "__annotations__", {}) for base in getattr(value, "__mro__", ()))
        value = getattr(value, name, None) if is_annotated else getattr(value, name)
    return value


class ReleasedTest(unittest.TestCase):
    def test_released_names_and_signatures_exist(self) -> None:
        self.assert_released(tidelog_connect, SDK)

    def test_released_names_and_signatures_of_the_package_exist(self) -> None:
        # The plugin imports pytest, which need not be installed.
        with mock.patch.dict(sys.modules, pytest=mock.Mock()), mock.patch("sys.path", [str(PACKAGE), *sys.path]):
            importlib.import_module("tidelog.pytest_plugin")
            self.assert_released(sys.modules["tidelog"], PACKAGE)

    def assert_released(self, module: object, directory: Path) -> None:
        lines = (directory / "tests" / "released" / "python.txt").read_text().splitlines()
        entries = [line for line in lines if line and not line.startswith("#")]
        self.assertTrue(entries)
        for entry in entries:
            with self.subTest(entry):
                self.assert_entry(module, entry)

    def assert_entry(self, module: object, entry: str) -> None:
        if " = " in entry:
            path, text = entry.split(" = ")
            self.assertEqual(repr(resolve(module, path)), text)
        elif " < " in entry:
            path, base = entry.split(" < ")
            self.assertIn(base, [it.__name__ for it in getattr(resolve(module, path), "__mro__", ())])
        elif entry.endswith(")"):
            path, text = entry[:-1].split("(", 1)
            released = text.split(", ") if text else []
            current = parameters(resolve(module, path))
            self.assertEqual(current[: len(released)], released)
            required = [it for it in current[len(released) :] if "=" not in it and not it.startswith("*")]
            self.assertEqual(required, [], "a new parameter needs a default")
        else:
            resolve(module, entry)
