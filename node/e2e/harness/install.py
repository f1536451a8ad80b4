"""Installs clients and jars on first use, through the functions of .ci/clients/install.sh."""

import functools
import os
import subprocess
from pathlib import Path

from .process import scratch_directory

ROOT = Path(__file__).resolve().parents[3]
CLIENTS = ROOT / ".ci/clients"
CACHE = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache")) / "tidelog-smoke"
INSTALL_TIMEOUT = 1800


@functools.cache
def need(function: str, *arguments: str | Path, variable: str = "python") -> str:
    """Calls a `need_*` function, and returns a variable that it sets. Downloads keep the caller's proxy variables."""
    script = f'. "$clients/install.sh"; "$@" >&2; printf %s "${variable}"'
    environment = {**os.environ, "clients": str(CLIENTS), "tmp": str(scratch_directory())}
    command = ["bash", "-euc", script, "install", function, *map(str, arguments)]
    return subprocess.check_output(command, env=environment, text=True, timeout=INSTALL_TIMEOUT)


def jars(*artifacts: str) -> Path:
    """Returns a directory with the jars of a POM in .ci/clients/java, or of each `group:artifact:version`."""
    pom = CLIENTS / "java" / artifacts[0]
    if pom.suffix != ".xml":
        name = "<groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version>".format
        dependencies = "".join(f"<dependency>{name(*it.split(':'))}</dependency>" for it in artifacts)
        pom = scratch_directory() / "pom.xml"
        pom.write_text(
            f"<project><modelVersion>4.0.0</modelVersion>{name('tidelog', 'jars', 1)}"
            f"<dependencies>{dependencies}</dependencies></project>"
        )
    return Path(need("need_jars", pom, variable="jars"))


def go_clients() -> str:
    """Returns the program that has all clients for Go."""
    return need("need_go_clients", variable="go_clients")


def node_js(script: str) -> list[str]:
    """Returns the command for a script of .ci/clients/js."""
    return ["env", f"NODE_PATH={need('need_js_clients', variable='NODE_PATH')}", "node", str(CLIENTS / "js" / script)]
