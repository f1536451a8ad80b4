"""The object through which a test connects to its broker and controls it."""

import contextlib
import os
from typing import Any, Literal, Self
from urllib.parse import quote

from . import _control, _process
from ._control import ControlError

# The keys of the JSON line that a client needs, and kafka-python's names for them. librdkafka's names are the keys
# with dots.
CLIENT_KEYS = {
    "bootstrap_servers": "bootstrap_servers",
    "security_protocol": "security_protocol",
    "sasl_mechanism": "sasl_mechanism",
    "sasl_username": "sasl_plain_username",
    "sasl_password": "sasl_plain_password",
    "ssl_ca_location": "ssl_cafile",
    "ssl_certificate_location": "ssl_certfile",
    "ssl_key_location": "ssl_keyfile",
}


class TestBroker:
    """Runs `tidelog test-broker FLAGS` during a `with` block. Relative paths in the flags start at `cwd`.

    Entering the block waits until the broker is ready, or raises `StartError`. Each key of the broker's JSON line is
    then an attribute, such as `bootstrap_servers`. A method that controls the broker returns when its action is
    complete, or raises `ControlError`.
    """

    # pytest would otherwise collect this class from each module that imports it.
    __test__ = False

    def __init__(self, *flags: str | int | os.PathLike[str], cwd: str | os.PathLike[str] | None = None) -> None:
        self._flags = [str(flag) if isinstance(flag, int) else os.fspath(flag) for flag in flags]
        self._cwd = cwd
        self._cleanup = contextlib.ExitStack()
        self._process: _process.Process | None = None

    def __enter__(self) -> Self:
        if self._process:
            raise RuntimeError("This test broker is already running. Create another TestBroker for a second one.")
        self._process = self._cleanup.enter_context(_process.run(self._flags, self._cwd))
        return self

    def __exit__(self, *exception: object) -> None:
        self._process = None
        self._cleanup.close()

    def __getattr__(self, key: str) -> str:
        # pytest and `copy` probe objects for attributes, so only AttributeError may be raised.
        process: _process.Process | None = vars(self).get("_process")
        if process is None:
            raise AttributeError(f"Cannot read {key}: the test broker runs only inside its `with` block.")
        if key not in process.info:
            raise AttributeError(f"The test broker has no {key}. With its flags, it has: {', '.join(process.info)}.")
        return process.info[key]

    @property
    def info(self) -> dict[str, str]:
        """The broker's JSON line."""
        return dict(self._running().info)

    @property
    def confluent_kafka_config(self) -> dict[str, Any]:
        """The address, login and certificates, as a new dictionary for a client of confluent-kafka."""
        return {key.replace("_", "."): value for key, value in self.info.items() if key in CLIENT_KEYS}

    @property
    def kafka_python_config(self) -> dict[str, Any]:
        """The address, login and certificates, as keyword arguments for a client of kafka-python."""
        return {CLIENT_KEYS[key]: value for key, value in self.info.items() if key in CLIENT_KEYS}

    def log(self) -> str:
        """Returns all that the broker has written to stderr."""
        return _process.read_log(self._running().stderr)

    def reset(self) -> None:
        """Returns the cluster to its declared state, with the same addresses."""
        self._send("POST", "/reset")

    def brokers(self) -> list[dict[str, Any]]:
        """Returns the `id`, `address` and `state` of each broker."""
        return list(self._send("GET", "/brokers"))

    def stop_broker(self, broker: int) -> None:
        """Shuts a broker down in an orderly way."""
        self._send("POST", f"/brokers/{broker}/stop")

    def kill_broker(self, broker: int) -> None:
        """Ends a broker as a crash does."""
        self._send("POST", f"/brokers/{broker}/kill")

    def start_broker(self, broker: int) -> None:
        """Starts a stopped or killed broker with its data."""
        self._send("POST", f"/brokers/{broker}/start")

    def isolate_broker(self, broker: int, *, clients: bool = True) -> None:
        """Cuts a broker off from the other brokers, and from its clients unless `clients` is false."""
        self._send("POST", f"/brokers/{broker}/isolate", {"clients": clients})

    def reconnect_broker(self, broker: int) -> None:
        """Ends the isolation of a broker."""
        self._send("POST", f"/brokers/{broker}/reconnect")

    def leader(self, topic: str, partition: int) -> int:
        """Returns the id of the broker that leads a partition."""
        return int(self._send("GET", leader_path(topic, partition))["broker"])

    def move_leader(self, topic: str, partition: int, broker: int) -> None:
        """Makes a broker the leader of a partition."""
        self._send("PUT", leader_path(topic, partition), {"broker": broker})

    def add_fault(
        self,
        kind: Literal["error", "delay", "lose_response"],
        request: str,
        *,
        error: str | int | None = None,
        delay_ms: int | None = None,
        count: int | None = None,
        client: str | None = None,
        broker: int | None = None,
        topic: str | None = None,
    ) -> Fault:
        """Fails, delays or drops the response to the next `count` matching requests, by default one."""
        effect = {"kind": kind, "error": error, "delay_ms": delay_ms, "count": count}
        match = {"request": request, "client": client, "broker": broker, "topic": topic}
        body = {key: value for key, value in {**effect, **match}.items() if value is not None}
        return Fault(self, self._send("POST", "/faults", body)["id"])

    def faults(self) -> list[dict[str, Any]]:
        """Returns the fields of each fault, with its `id` and its count `fired`."""
        return list(self._send("GET", "/faults"))

    def fault(self, fault_id: int) -> dict[str, Any]:
        """Returns the fields of one fault."""
        return dict(self._send("GET", f"/faults/{fault_id}"))

    def remove_fault(self, fault_id: int) -> None:
        """Removes one fault."""
        self._send("DELETE", f"/faults/{fault_id}")

    def clear_faults(self) -> None:
        """Removes all faults."""
        self._send("DELETE", "/faults")

    def _running(self) -> _process.Process:
        if self._process is None:
            raise RuntimeError("The test broker runs only inside its `with` block.")
        return self._process

    def _send(self, method: str, path: str, body: object = None) -> Any:
        try:
            return _control.send(method, self.info["control_url"] + path, body)
        except ControlError as error:
            if error.status is not None:
                raise
            raise ControlError(f"{error}. The test broker's stderr:\n{self.log()}") from None


class Fault:
    """A fault that `TestBroker.add_fault` has added."""

    def __init__(self, test_broker: TestBroker, fault_id: int) -> None:
        self._test_broker = test_broker
        self.id = fault_id

    def __repr__(self) -> str:
        return f"Fault(id={self.id})"

    @property
    def fired(self) -> int:
        """The number of requests that the fault has affected so far. Each use reads it from the broker."""
        return int(self._test_broker.fault(self.id)["fired"])


def leader_path(topic: str, partition: int) -> str:
    return f"/topics/{quote(topic, safe='')}/partitions/{partition}/leader"
