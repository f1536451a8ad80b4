"""Plugins that releases create and pack, each with a copy of its SDK, run in today's worker."""

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest
from harness import TIDELOG, Broker, Worker, run, wait_until
from upgrade import RELEASE_0_2, binary_of, previous_binary

BUILD_TIMEOUT = 1800


def install(release: Path, language: str, direction: str, directory: Path) -> Any:
    """Installs a project of `plugin new` in `plugins`, and returns its manifest with `${tmp}` replaced."""
    name = f"{language}-{direction}"
    for arguments in (["new", name, f"--{language}", f"--{direction}"], ["pack", name, "--output", f"{name}-archive"]):
        # Cargo needs the caller's proxy variables, which `run` drops.
        subprocess.run([release, "plugin", *arguments], cwd=directory, check=True, timeout=BUILD_TIMEOUT)
    [archive] = (directory / f"{name}-archive").iterdir()
    run(TIDELOG, "plugin", "install", archive, "--plugin-dir", directory / "plugins")
    [installed] = (directory / "plugins" / name).glob("*/plugin.json")
    run(TIDELOG, "plugin", "test", installed.parent)
    return json.loads(installed.read_text().replace("${tmp}", str(directory)))


def config(manifest: Any) -> dict[str, str]:
    return {"connector.class": manifest["connectors"][0]["class"], **manifest["tests"][0]["config"]}


def lines_in(path: Path) -> list[str]:
    """Returns the sorted lines of a file, or of all files in a directory."""
    files = [path] if path.is_file() else path.glob("*")
    return sorted(line for file in files for line in file.read_text().splitlines())


@pytest.mark.parametrize("language", ["python", "rust"])
@pytest.mark.parametrize("release", ["previous", RELEASE_0_2])
def test_source_and_sink_copy_records(release: str, language: str, tmp_path: Path) -> None:
    binary = previous_binary() if release == "previous" else binary_of(release)
    source = install(binary, language, "source", tmp_path)
    sink = install(binary, language, "sink", tmp_path)
    inputs = source["tests"][0]["files"]
    for name, text in inputs.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    expected = sorted(line for text in inputs.values() for line in text.splitlines())
    assert expected

    converters = {"key.converter": "StringConverter", "value.converter": "StringConverter"}
    with Broker() as broker, Worker(broker.address, {"plugin.path": tmp_path / "plugins", **converters}) as worker:
        topic = config(source)["topic"]
        broker.create_topic(topic)
        worker.create("source", config(source))
        worker.create("sink", {**config(sink), "topics": topic})
        output = Path(sink["tests"][0]["output"])
        wait_until(lambda: len(lines_in(output)) >= len(expected), "the sink's output")
        assert lines_in(output) == expected
        assert [worker.task(name)["state"] for name in ("source", "sink")] == ["RUNNING", "RUNNING"]
