"""The Fluentd source with third-party clients, with security, and under failures."""

import hashlib
import signal
import socket
import ssl
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from fluent.sender import FluentSender
from fluentd_sender import SOURCE, connect, exchange, responses, start_source, values
from harness import LARGE_ROWS, TIMEOUT
from msgpack import packb
from queues import wait_for_progress
from servers.fluentd import go_sender, node_command

HANDSHAKE = {"fluentd.shared.key": "key-secret", "fluentd.users": "other:x,app:user-secret"}


def test_python_client_without_acknowledgements(broker, worker):
    with FluentSender("app", "127.0.0.1", start_source(worker), timeout=TIMEOUT, nanosecond_precision=True) as sender:
        assert all(sender.emit("web", {"n": n, "text": "é"}) for n in range(5000))
    broker.consume("app.web", 5000)
    assert values(broker, "app.web") == [{"n": n, "text": "é"} for n in range(5000)]
    wait_for_progress(worker, "in", 'the sender of tag "app.web" requests no acknowledgements')


def test_node_client_in_all_modes_with_tls_and_a_password(broker, worker, certificates):
    tls = {"fluentd.transport": "tls", "fluentd.keystore.path": certificates["server.pem"]}
    tls |= {"fluentd.ssl.client.auth": "required", "fluentd.ssl.truststore.location": certificates["ca.crt"]}
    port = start_source(worker, HANDSHAKE | tls | {"fluentd.tls.versions": "TLSv1.2"})
    files = {"ca": "ca.crt", "cert": "client.crt", "key": "client.key"}
    pems = {name: Path(certificates[file]).read_text() for name, file in files.items()}
    options = {
        "socket": {"host": "127.0.0.1", "port": port, "tls": pems},
        "security": {"clientHostname": "js", "sharedKey": "key-secret", "username": "app", "password": "user-secret"},
        "ack": {"ackTimeout": TIMEOUT * 1000},
    }
    subprocess.run(node_command("client", options), check=True, timeout=TIMEOUT)
    assert len({(it["mode"], it["n"]) for it in values(broker)}) == broker.count("app") == 200
    without_certificate = ssl.create_default_context(cafile=certificates["ca.crt"])
    with pytest.raises(OSError):
        without_certificate.wrap_socket(connect(port), server_hostname="127.0.0.1")
    assert "-secret" not in str(worker.request("GET", "/connectors/in")) + worker.log()


def test_only_a_sender_with_the_key_and_a_password_is_accepted(broker, worker):
    port = start_source(worker, HANDSHAKE)
    assert exchange(port, ["app", 0, {"user": None}])[1][:2] == ["PONG", False]
    logins = [(b"wrong", b"app", False), (b"key-secret", b"other", False), (b"key-secret", b"app", True)]
    for key, user, expected in logins:
        with connect(port) as stream:
            received = responses(stream)
            _, helo = next(received)
            proofs = [b"salthost" + helo["nonce"] + key, helo["auth"] + user + b"user-secret"]
            proof, password = (hashlib.sha512(it).hexdigest() for it in proofs)
            event = ["app", 0, {"user": user}, {"chunk": "a"}]
            stream.sendall(packb(["PING", "host", "salt", proof, user, password]) + packb(event))
            assert next(received)[1] == expected == (next(received, None) == {"ack": "a"})
    assert values(broker) == [{"user": "app"}]


def test_go_client_loses_nothing_when_the_worker_and_the_broker_are_killed(broker, worker):
    command = [go_sender(), "-port", str(start_source(worker))]
    sender = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    try:
        broker.consume("app", 20)
        for server in [worker, broker, worker]:
            server.kill_and_restart()
            broker.consume("app", broker.count("app") + 20)
        sent = int(sender.communicate(timeout=TIMEOUT)[0].split()[-1])
    finally:
        sender.kill()
    assert sent >= 50 and {it["n"] for it in values(broker)} == set(range(sent))


def test_chunk_is_not_acknowledged_while_the_broker_is_down(broker, worker):
    with connect(start_source(worker)) as stream:
        broker.kill()
        stream.sendall(packb(["app", 0, {}, {"chunk": "a"}]))
        worker.wait_for_state("in", "RESTARTING")
        worker.kill()
        assert stream.recv(100) == b""


def test_source_waits_for_its_port(worker):
    with socket.create_server(("127.0.0.1", 0)) as occupied:
        port = occupied.getsockname()[1]
        worker.create("in", SOURCE | {"fluentd.port": port})
        worker.wait_for_trace("in", f"cannot listen on 127.0.0.1:{port}")
    assert exchange(port, ["app", 0, {}, {"chunk": "a"}]) == [{"ack": "a"}]


def test_senders_are_blocked_while_the_broker_does_not_respond(broker, worker):
    message = packb(["app", 0, {"text": "x" * 500_000}])
    with connect(start_source(worker)) as stream:
        broker.process.send_signal(signal.SIGSTOP)
        stream.settimeout(3)
        with pytest.raises(TimeoutError):
            for _ in range(2000):
                stream.sendall(message)
    assert worker.peak_memory() < 300 << 20


@pytest.mark.large
def test_many_large_chunks_at_once_stay_within_the_memory_limit(broker, worker):
    port, chunks = start_source(worker), 200
    message = packb(["app", packb([0, {"text": "x" * 100}]) * (LARGE_ROWS // chunks), {"chunk": "a"}])
    with ThreadPoolExecutor(40) as pool:
        assert list(pool.map(lambda _: exchange(port, message), range(chunks))) == [[{"ack": "a"}]] * chunks
    assert broker.count("app") == LARGE_ROWS // chunks * chunks
    assert worker.peak_memory() < 300 << 20
