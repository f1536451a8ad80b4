"""RabbitMQ with a password, a TLS listener that requires a client certificate, and its MQTT plugin."""

import contextlib
import itertools
import subprocess
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

import pika
from harness import Certificates, Server, Settings, free_port, wait_until

USER, PASSWORD = "connect", "rabbit-s3cret"
PROGRAMS = "/usr/lib/rabbitmq/bin"
ERLANG_FLAGS = "+S 1 +sbwt none +sbwtdcpu none +sbwtdio none -start_epmd false"
LOOPBACK_ONLY = "-kernel inet_dist_use_interface {127,0,0,1}"


class PortMapper(Server):
    def command(self) -> Sequence[object]:
        return ["epmd", "-address", "127.0.0.1", "-port", self.port]


class RabbitMQ(Server):
    def __init__(self, certificates: Certificates) -> None:
        super().__init__()
        self.tls_port, self.mqtt_port, self.numbers = free_port(), free_port(), itertools.count()
        self.port_mapper = PortMapper()
        self.port_mapper.start()
        settings = {
            "listeners.tcp.1": self.address,
            "listeners.ssl.1": f"127.0.0.1:{self.tls_port}",
            "mqtt.listeners.tcp.1": f"127.0.0.1:{self.mqtt_port}",
            "ssl_options.cacertfile": certificates["ca.crt"],
            "ssl_options.certfile": certificates["server.crt"],
            "ssl_options.keyfile": certificates["server.key"],
            "ssl_options.verify": "verify_peer",
            "ssl_options.fail_if_no_peer_cert": "true",
            "ssl_cert_login_from": "common_name",
            "auth_mechanisms.1": "PLAIN",
            "auth_mechanisms.2": "EXTERNAL",
            "default_user": USER,
            "default_pass": PASSWORD,
        }
        (self.directory / "rabbitmq.conf").write_text("".join(f"{key} = {it}\n" for key, it in settings.items()))
        (self.directory / "plugins").write_text("[rabbitmq_auth_mechanism_ssl,rabbitmq_mqtt].")
        self.environment |= {
            "HOME": str(self.directory),
            "ERL_EPMD_PORT": str(self.port_mapper.port),
            "RABBITMQ_DIST_PORT": str(free_port()),
            "RABBITMQ_NODENAME": "test@localhost",
            "RABBITMQ_CONFIG_FILE": str(self.directory / "rabbitmq.conf"),
            "RABBITMQ_ENABLED_PLUGINS_FILE": str(self.directory / "plugins"),
            "RABBITMQ_MNESIA_BASE": str(self.directory),
            "RABBITMQ_LOG_BASE": str(self.directory),
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": f"{ERLANG_FLAGS} {LOOPBACK_ONLY}",
            "RABBITMQ_CTL_ERL_ARGS": f"{ERLANG_FLAGS} {LOOPBACK_ONLY}",
        }

    def command(self) -> Sequence[object]:
        return [f"{PROGRAMS}/rabbitmq-server"]

    def start(self) -> None:
        # The threads of a killed Erlang VM keep its ports open for a moment after its main thread has ended.
        wait_until(lambda: not self.is_ready(), "the port to close")
        super().start()

    def __exit__(self, error: type[BaseException] | None, *_: object) -> None:
        super().__exit__(error)
        self.port_mapper.kill()

    def login(self) -> Settings:
        """Returns the settings with which a connector reaches this server."""
        address = {"rabbitmq.host": "127.0.0.1", "rabbitmq.port": self.port}
        return {**address, "rabbitmq.username": USER, "rabbitmq.password": PASSWORD}

    def control(self, *arguments: str) -> str:
        command = [f"{PROGRAMS}/rabbitmqctl", "--silent", *arguments]
        return subprocess.run(command, env=self.environment, check=True, stdout=subprocess.PIPE, text=True).stdout

    def configure(self, **settings: int) -> None:
        """Changes settings for the channels that open later."""
        self.control("eval", ",".join(f"application:set_env(rabbit,{key},{it})" for key, it in settings.items()) + ".")

    def server_log(self) -> str:
        return (self.directory / "test@localhost.log").read_text(errors="replace")

    @contextlib.contextmanager
    def channel(self) -> Iterator[Any]:
        login = pika.PlainCredentials(USER, PASSWORD)
        with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", self.port, "/", login)) as connection:
            yield connection.channel()

    def declare(self, arguments: Settings | None = None, name: str = "") -> str:
        """Creates a durable queue, and returns its name."""
        name = name or f"queue{next(self.numbers)}"
        with self.channel() as channel:
            channel.queue_declare(name, durable=True, arguments=arguments)
        return name

    def publish(self, queue: str, bodies: Iterable[bytes], **properties: Any) -> None:
        """Returns when the queue has all messages."""
        with self.channel() as channel:
            channel.tx_select()
            for body in bodies:
                channel.basic_publish("", queue, body, pika.BasicProperties(**properties))
            channel.tx_commit()

    def counts(self, queue: str) -> tuple[int, int]:
        """Returns the numbers of undelivered messages and of consumers."""
        with self.channel() as channel:
            found = channel.queue_declare(queue, passive=True).method
            return found.message_count, found.consumer_count

    def consume(self, queue: str, distinct: int) -> list[tuple[Any, bytes]]:
        """Takes properties and bodies until it has that many different bodies."""
        messages = []
        bodies: set[bytes] = set()
        with self.channel() as channel:
            for method, properties, body in channel.consume(queue, auto_ack=True, inactivity_timeout=90):
                assert method, f"timed out after {len(bodies)} messages of {queue}"
                messages.append((properties, body))
                bodies.add(body)
                if len(bodies) == distinct:
                    break
        return messages
