"""Connectors that were written against a release of the Python SDK must keep working."""

import inspect
import unittest
from pathlib import Path

import tidelog_connect

RELEASED = Path(__file__).parent.parent / "tests" / "released" / "python.txt"


def parameters(function: object) -> list[str]:
    """Returns the parameters as in a definition without annotations, such as `default=None` and `*connectors`."""
    assert callable(function)
    signature = inspect.signature(function)
    bare = [parameter.replace(annotation=parameter.empty) for parameter in signature.parameters.values()]
    return [("keyword " if it.kind is it.KEYWORD_ONLY else "") + str(it) for it in bare]


def resolve(path: str) -> object:
    """Returns an attribute of the module. An attribute that is only annotated has no value, and gives None."""
    value: object = tidelog_connect
    for name in path.split("."):
        is_annotated = any(name in getattr(base, "__annotations__", {}) for base in getattr(value, "__mro__", ()))
        value = getattr(value, name, None) if is_annotated else getattr(value, name)
    return value


class ReleasedTest(unittest.TestCase):
    def test_released_names_and_signatures_exist(self) -> None:
        entries = [line for line in RELEASED.read_text().splitlines() if line and not line.startswith("#")]
        self.assertTrue(entries)
        for entry in entries:
            with self.subTest(entry):
                self.assert_entry(entry)

    def assert_entry(self, entry: str) -> None:
        if " = " in entry:
            path, text = entry.split(" = ")
            self.assertEqual(repr(resolve(path)), text)
        elif " < " in entry:
            path, base = entry.split(" < ")
            self.assertIn(base, [it.__name__ for it in getattr(resolve(path), "__mro__", ())])
        elif entry.endswith(")"):
            path, text = entry[:-1].split("(", 1)
            released = text.split(", ") if text else []
            current = parameters(resolve(path))
            self.assertEqual(current[: len(released)], released)
            required = [it for it in current[len(released) :] if "=" not in it and not it.startswith("*")]
            self.assertEqual(required, [], "a new parameter needs a default")
        else:
            resolve(entry)
