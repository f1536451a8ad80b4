"""PostgreSQL with logical decoding. Logins need SCRAM, and may use TLS.

The server is Debian's, unless TIDELOG_POSTGRES names a version, which micromamba then installs from conda-forge.
"""

import contextlib
import itertools
import os
import shutil
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import psycopg
from harness import CACHE, Certificates, Server

USER, PASSWORD = "postgres", "pg-s3cret"


def programs() -> Path:
    if not (version := os.environ.get("TIDELOG_POSTGRES")):
        return max(Path("/usr/lib/postgresql").glob("*/bin/initdb")).parent
    # The server does not run as root, and other accounts cannot read root's cache.
    prefix = (Path("/var/cache") / CACHE.name if os.geteuid() == 0 else CACHE) / f"postgresql-{version}"
    if not (prefix / "bin/initdb").exists():
        package = ["--override-channels", "-c", "conda-forge", f"postgresql={version}"]
        subprocess.run(["micromamba", "create", "-q", "-y", "-p", str(prefix), *package], check=True)
    return prefix / "bin"


class Postgres(Server):
    user = "postgres"

    def __init__(self, certificates: Certificates | None = None) -> None:
        super().__init__()
        self.programs = programs()
        self.data = self.directory / "data"
        self.numbers = itertools.count()
        self.settings: dict[str, object] = {
            "port": self.port, "listen_addresses": "127.0.0.1", "unix_socket_directories": "",
            # All tests of a run share one server, and more than 100 of them leave a slot behind.
            "wal_level": "logical", "max_replication_slots": 1000, "max_wal_senders": 40,
            # A killed server would leave shared memory segments behind.
            "dynamic_shared_memory_type": "mmap",
        }
        (self.directory / "password").write_text(PASSWORD)
        options = ["-N", "-E", "UTF8", "--no-locale", "-U", USER, "-A", "scram-sha-256", "--pwfile=password", "data"]
        command = [str(self.programs / "initdb"), *options]
        subprocess.run(command, cwd=self.directory, user=self.user, check=True, stdout=subprocess.DEVNULL)
        self.version = int((self.data / "PG_VERSION").read_text())
        if certificates:
            key = Path(shutil.copy(certificates["server.key"], self.data))
            key.chmod(0o600)
            if self.user:
                shutil.chown(key, self.user)
            self.settings |= {"ssl": "on", "ssl_cert_file": certificates["server.crt"]}
            self.settings["ssl_ca_file"] = certificates["ca.crt"]

    def command(self) -> Sequence[object]:
        return [self.programs / "postgres", "-D", self.data, *(f"--{key}={it}" for key, it in self.settings.items())]

    def is_ready(self) -> bool:
        with contextlib.suppress(psycopg.OperationalError), self.connect():
            return True
        return False

    def shut_down(self) -> None:
        """Requests a fast shutdown, and waits for it."""
        self.send_signal(signal.SIGINT)
        assert self.wait() == 0

    def copy_files(self, source: Postgres) -> None:
        """Replaces the data with that of another server. Both must be stopped."""
        shutil.rmtree(self.data)
        subprocess.run(["cp", "-a", source.data, self.data], check=True)

    def connect(self, database: str = "postgres") -> psycopg.Connection[Any]:
        """Returns a superuser's connection in autocommit mode."""
        login = f"host=127.0.0.1 port={self.port} user={USER} password={PASSWORD} sslmode=disable gssencmode=disable"
        return psycopg.connect(login, dbname=database, autocommit=True)

    def execute(self, database: str, statement: str, values: Sequence[object] | None = None) -> list[Any]:
        """Runs a statement on a new connection, and returns its rows."""
        with self.connect(database) as connection:
            cursor = connection.execute(statement, values)
            return cursor.fetchall() if cursor.description else []

    def create_database(self) -> str:
        name = f"test{next(self.numbers)}"
        self.execute("postgres", f"CREATE DATABASE {name}")
        return name
