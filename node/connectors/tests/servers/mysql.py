"""MariaDB from Debian and MySQL from conda-forge. Logins need a password, and may use TLS."""

import contextlib
import itertools
import subprocess
from collections.abc import Sequence
from typing import Any

import pymysql
from harness import CACHE, Certificates, Server

USER, PASSWORD = "app", "my-s3cret"
MYSQL_VERSION = "9.6.0"


class MariaDb(Server):
    def __init__(self, certificates: Certificates) -> None:
        super().__init__()
        self.numbers = itertools.count()
        self.options = ["--no-defaults", "--user=root", f"--datadir={self.directory}/data"]
        self.program = self.initialize()
        (self.directory / "init.sql").write_text(
            f"CREATE USER IF NOT EXISTS {USER} IDENTIFIED BY '{PASSWORD}';\n"
            f"GRANT ALL ON *.* TO {USER} WITH GRANT OPTION;\n"
        )
        self.options += [
            "--bind-address=127.0.0.1", f"--port={self.port}", f"--socket={self.directory}/socket",
            f"--init-file={self.directory}/init.sql", "--skip-name-resolve", "--performance-schema=OFF",
            f"--ssl-ca={certificates['ca.crt']}", f"--ssl-cert={certificates['server.crt']}",
            f"--ssl-key={certificates['server.key']}", "--character-set-server=utf8mb4",
            # The connectors must not depend on the defaults of these.
            "--sql-mode=", "--default-time-zone=+05:00",
        ]

    def initialize(self) -> str:
        """Creates the data directory, and returns the server's program."""
        options = [option for option in self.options if option != "--user=root"]
        subprocess.run(["mariadb-install-db", *options, "--skip-test-db"], check=True, stdout=subprocess.DEVNULL)
        return "/usr/sbin/mariadbd"

    def command(self) -> Sequence[object]:
        return [self.program, *self.options]

    def is_ready(self) -> bool:
        with contextlib.suppress(pymysql.OperationalError), self.connect():
            return True
        return False

    def connect(self, database: str | None = None) -> pymysql.Connection[Any]:
        """Returns a connection in autocommit mode, on which double quotes enclose identifiers."""
        return pymysql.connect(
            host="127.0.0.1", port=self.port, user=USER, password=PASSWORD, database=database, autocommit=True,
            sql_mode="ANSI_QUOTES", init_command="SET time_zone = '+00:00'",
        )

    def create_database(self) -> str:
        name = f"test{next(self.numbers)}"
        with self.connect() as connection:
            connection.cursor().execute(f"CREATE DATABASE {name}")
        return name


class MySql(MariaDb):
    def initialize(self) -> str:
        prefix = CACHE / f"mysql-{MYSQL_VERSION}"
        program = prefix / "bin/mysqld"
        if not program.exists():
            package = ["--override-channels", "-c", "conda-forge", f"mysql-server={MYSQL_VERSION}"]
            subprocess.run(["micromamba", "create", "-q", "-y", "-p", str(prefix), *package], check=True)
        self.options += ["--loose-mysqlx=OFF", "--skip-log-bin", "--auto-generate-certs=OFF"]
        subprocess.run([program, *self.options, "--initialize-insecure"], check=True)
        return str(program)
