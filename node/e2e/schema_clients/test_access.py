"""HTTPS, the kinds of login, and the limit on requests."""

import contextlib
import http.client
import json
from pathlib import Path

from harness import TIDELOG, Broker, Certificates, Registry, attempt, http_request, write_properties

from .conftest import SMALL


def error(url: str, *flags: object) -> str:
    return attempt(TIDELOG, "schema", "list", f"--url={url}", *flags).stderr


def test_https_with_a_file_of_accounts(broker: Broker, tmp_path: Path) -> None:
    certificates = Certificates()
    (tmp_path / "accounts").write_text("operator:secret\n")
    settings = {"listeners.https.ssl.keystore.location": certificates["server.pem"], "kafkastore.topic": "https"}
    trusting = write_properties(tmp_path / "client", {"schema.registry.ssl.ca.location": certificates["ca.crt"]})
    with Registry(broker.address, f"--http-auth={tmp_path / 'accounts'}", settings=settings) as registry:
        assert error(f"https://operator:secret@{registry.address}", f"--command-config={trusting}") == ""
        assert "USER:PASSWORD@" in error(f"https://operator:wrong@{registry.address}", f"--command-config={trusting}")
        assert "ssl.truststore.location" in error(f"https://operator:secret@{registry.address}")


def test_scram_logins(tmp_path: Path) -> None:
    (tmp_path / "password").write_text("a-long-secret")
    mechanism = "SCRAM-SHA-512"
    settings = {"sasl.enabled.mechanisms": mechanism, "tidelog.bootstrap.user": "admin", **SMALL}
    settings["tidelog.bootstrap.password.file"] = tmp_path / "password"
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": mechanism, "sasl.username": "admin"}
    with (
        Broker(settings=settings, listeners=["SASL_PLAINTEXT"]) as broker,
        Registry(broker.address, "--http-auth=kafka", settings=login | {"sasl.password": "a-long-secret"}) as registry,
    ):
        assert error(f"http://admin:a-long-secret@{registry.address}") == ""
        assert "Log in with" in error(f"http://admin:wrong@{registry.address}")


def test_request_that_claims_gigabytes_is_refused_at_once(registry: Registry) -> None:
    with contextlib.closing(http.client.HTTPConnection(registry.address)) as connection:
        connection.request("POST", "/subjects/s/versions", headers={"Content-Length": str(5 << 30)})
        assert json.load(connection.getresponse())["error_code"] == 42209
    for size in (2_000_000, 5_000_000):
        schema = json.dumps({"type": "string", "padding": "x" * size})
        assert http_request("POST", f"{registry.url}/subjects/s/versions", {"schema": schema})[1]["error_code"] == 42209
    assert http_request("POST", f"{registry.url}/subjects/s/versions", {"schema": '"int"'}) == (200, {"id": 1})


def test_response_has_the_media_type_that_the_caller_accepts(registry: Registry) -> None:
    for accepted, expected in (("application/json", "application/json"), ("*/*", "vnd.schemaregistry.v1+json")):
        with contextlib.closing(http.client.HTTPConnection(registry.address)) as connection:
            connection.request("GET", "/subjects", headers={"Accept": accepted})
            assert connection.getresponse().getheader("Content-Type", "").endswith(expected)
