"""A standalone worker that reads the three files of Kafka's quick start, or variations of them."""

from collections.abc import Callable, Sequence
from typing import Any

from harness import TIDELOG, Broker, Server, http_request, jars, java, run, wait_until

#: As in Kafka's `config/connect-*.properties`, except for the broker's port and the path of the offsets.
WORKER = """
bootstrap.servers={bootstrap}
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
#: A further line for the worker's file. Without it, a worker uses the default port.
REST = "listeners=http://127.0.0.1:{port}\n"
OURS = (TIDELOG, "connect", "standalone")


def kafkas() -> list[str]:
    return [*java(jars("connect.xml")), "org.apache.kafka.connect.cli.ConnectStandalone"]


def until(what: str, condition: Callable[[], object]) -> None:
    wait_until(condition, what, 60, max_pause=0.02)


def consume(node: Broker, topic: str, *flags: object) -> str:
    """Returns the value and the headers of each record."""
    arguments = ("--from-beginning", "--format", r"%s|%h\n", *flags, "--bootstrap-server", node.address)
    return run(TIDELOG, "consume", topic, *arguments, timeout=60)


class Worker(Server):
    """`settings` are further lines for the worker's file. An empty `source` or `sink` leaves that connector out."""

    start_timeout = 60

    def __init__(
        self, bootstrap: str, settings: str = "", source: str = SOURCE, sink: str = SINK, program: Sequence[str] = OURS
    ) -> None:
        super().__init__()
        self.program = program
        self.has_rest = REST in settings
        self.files: list[str] = []
        worker = WORKER.format(bootstrap=bootstrap) + settings.replace("{port}", str(self.port))
        for name, text in {"worker": worker, "source": source, "sink": sink}.items():
            if text:
                self.add_file(f"{name}.properties", text)

    def add_file(self, name: str, text: str) -> None:
        """Passes the file to the next process."""
        (self.directory / name).write_text(text)
        self.files.append(name)

    def command(self) -> Sequence[object]:
        return [*self.program, *self.files]

    def is_ready(self) -> bool:
        return not self.has_rest or self.request("GET", "/connectors")[0] == 200

    def request(self, method: str, path: str, body: object = None) -> tuple[int, Any]:
        return http_request(method, f"http://{self.address}{path}", body)

    def append(self, text: str, name: str = "test.txt") -> None:
        with (self.directory / name).open("ab") as file:
            file.write(text.encode())

    def read(self, name: str = "test.sink.txt") -> bytes:
        file = self.directory / name
        return file.read_bytes() if file.exists() else b""

    def await_output(self, expected: bytes, name: str = "test.sink.txt") -> None:
        until(f"{expected!r} in {name}", lambda: self.read(name) == expected)
