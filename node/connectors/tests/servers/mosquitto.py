"""Mosquitto with a password and persistence, and Paho clients for it."""

import contextlib
import getpass
import signal
import subprocess
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any

from harness import Certificates, Server, Settings, free_port, wait_until
from paho.mqtt.client import Client, MQTTMessage, MQTTv5
from paho.mqtt.enums import CallbackAPIVersion

USER, PASSWORD = "connect", "mqtt-s3cret"


class Mosquitto(Server):
    def __init__(self) -> None:
        super().__init__()
        subprocess.run(["mosquitto_passwd", "-b", "-c", self.directory / "passwords", USER, PASSWORD], check=True)
        self.lines = [f"user {getpass.getuser()}", "password_file passwords", "persistence true", "log_type all"]
        self.lines += ["set_tcp_nodelay true", f"listener {self.port} 127.0.0.1"]

    def command(self) -> Sequence[object]:
        (self.directory / "mosquitto.conf").write_text("\n".join(self.lines) + "\n")
        return ["/usr/sbin/mosquitto", "-c", "mosquitto.conf"]

    def configure(self, *lines: str) -> None:
        self.lines += lines
        self.kill_and_restart()

    def listen_with_tls(self, certificates: Certificates) -> int:
        """Adds a listener that requires a client certificate, and returns its port."""
        port, files = free_port(), {"cafile": "ca.crt", "certfile": "server.crt", "keyfile": "server.key"}
        stores = [f"{key} {certificates[name]}" for key, name in files.items()]
        self.configure(f"listener {port} 127.0.0.1", "require_certificate true", *stores)
        return port

    def deny_everything(self) -> None:
        """Lets clients log in, but not subscribe or publish. An `acl_file` cannot refuse a subscription."""
        rules = '{"defaultACLAccess": {"publishClientSend": false, "subscribe": false}}'
        (self.directory / "rules.json").write_text(rules)
        plugin = max(Path("/usr/lib").glob("*/mosquitto_dynamic_security.so"))
        self.lines.remove("password_file passwords")
        self.configure("allow_anonymous true", f"plugin {plugin}", "plugin_opt_config_file rules.json")

    def save(self) -> None:
        """Writes the sessions to disk, which Mosquitto does only periodically."""
        database = self.directory / "mosquitto.db"
        database.unlink(missing_ok=True)
        self.send_signal(signal.SIGUSR1)
        wait_until(database.exists)

    def login(self) -> Settings:
        """Returns the settings with which a connector reaches this server."""
        return {"mqtt.server.uri": f"tcp://{self.address}", "mqtt.username": USER, "mqtt.password": PASSWORD}

    def wait_for_log(self, text: str, count: int = 1) -> None:
        wait_until(lambda: self.log().count(text) >= count, f"{count} of {text!r} in Mosquitto's log")

    @contextlib.contextmanager
    def client(self, name: str) -> Iterator[Client]:
        client = Client(CallbackAPIVersion.VERSION2, name, protocol=MQTTv5)
        client.username_pw_set(USER, PASSWORD)
        client.connect("127.0.0.1", self.port)
        client.loop_start()
        try:
            wait_until(client.is_connected)
            yield client
        finally:
            client.disconnect()
            client.loop_stop()

    def publish(self, topic: str, payloads: Iterable[bytes], qos: int = 1, **options: Any) -> None:
        with self.client("publisher") as client:
            sent = [client.publish(topic, payload, qos, **options) for payload in payloads]
            wait_until(lambda: all(message.is_published() for message in sent))

    @contextlib.contextmanager
    def subscribe(self) -> Iterator[list[MQTTMessage]]:
        """Collects the messages of all topics in a list."""
        messages: list[MQTTMessage] = []
        granted: list[object] = []
        with self.client("subscriber") as client:
            client.on_message = lambda _client, _data, message: messages.append(message)
            client.on_subscribe = lambda *response: granted.append(response)
            client.subscribe("#", 1)
            wait_until(lambda: granted)
            yield messages
