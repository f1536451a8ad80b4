"""Logins, ACLs, outages and migration."""

import json
from pathlib import Path

from harness import (
    TIDELOG,
    TIMEOUT,
    Broker,
    Registry,
    Settings,
    attempt,
    free_address,
    http_request,
    run,
    write_properties,
)

USERS = ("registry", "orders", "reader")
SMALL = {"transaction.state.log.num.partitions": 1}


def login(user: str) -> dict[str, str]:
    return {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": user,
            "sasl.password": f"{user}-secret"}


def schema_file(directory: Path, name: str, schema: object) -> Path:
    (directory / name).write_text(json.dumps(schema))
    return directory / name


def test_callers_have_the_rights_of_their_kafka_user(tmp_path: Path) -> None:
    passwords = " ".join(f'user_{user}="{user}-secret"' for user in USERS)
    settings: Settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:registry",
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config":
            f"org.apache.kafka.common.security.plain.PlainLoginModule required {passwords};",
        "tidelog.audit.file": tmp_path / "audit",
        **SMALL,
    }
    own = tmp_path / "registry.properties"
    write_properties(own, {**login("registry"), "tidelog.request.timeout.ms": 1000 * TIMEOUT})
    address = free_address()
    flags = [f"--schema-registry={address}", f"--schema-registry-config={own}"]
    file = schema_file(tmp_path, "a.avsc", "int")

    def error(at: str, account: str, *arguments: object) -> str:
        return attempt(TIDELOG, "schema", *arguments, f"--url=http://{account}{at}").stderr

    broker = Broker(*flags, settings=settings, listeners=["SASL_PLAINTEXT"])
    with broker, Registry(broker.address, settings=login("registry")) as separate:
        broker.cli("acl", "add", "--allow-principal=User:orders", "--operation=Write", "--topic=orders",
                   f"--command-config={own}")
        for at in (address, separate.address):
            assert "Log in with" in error(at, "", "list") and "Log in with" in error(at, "orders:wrong@", "list")
            assert error(at, "orders:orders-secret@", "register", "orders-value", file) == ""
            assert error(at, "reader:reader-secret@", "get", "orders-value") == ""
            assert error(at, "reader:reader-secret@", "register", "orders-value", file) == ""
            denied = error(at, "reader:reader-secret@", "register", "orders-key", file)
            assert "User:reader is denied this change: it needs Write on topic orders or _schemas" in denied
            assert "needs Write on topic _schemas" in error(at, "orders:orders-secret@", "delete", "orders-value")
        assert "tidelog_registry_schemas 1\n" in http_request("GET", f"http://{broker.admin_address}/metrics")[1]

        broker.stop()
        assert error(separate.address, "reader:reader-secret@", "get", "--id=1") == ""
    events = [json.loads(line) for line in (tmp_path / "audit").read_text().splitlines()]
    found = [(it["event"], it["principal"], it["resource"]) for it in events if it.get("api") == "RegisterSchema"]
    assert sorted(found) == [("change", "User:orders", "orders-value"), ("denied", "User:reader", "orders-key")]


def test_open_port_needs_the_consent_of_the_operator() -> None:
    result = attempt(TIDELOG, "schema", "server", "--listen=0.0.0.0:0", f"--bootstrap-server={free_address()}")
    assert result.returncode == 1 and "`--http-auth none`" in result.stderr


def test_copy_keeps_ids_versions_references_and_configs(tmp_path: Path) -> None:
    item = schema_file(tmp_path, "item.avsc", {"type": "enum", "name": "Item", "symbols": ["A"]})
    items = schema_file(tmp_path, "items.avsc", {"type": "array", "items": "Item"})
    text = schema_file(tmp_path, "text.json", {"type": "string"})
    with (
        Broker(settings=SMALL) as broker,
        Registry(broker.address) as source,
        Registry(broker.address, settings={"kafkastore.topic": "copied"}) as target,
    ):
        commands: list[list[object]] = [
            ["register", "z-item", item],
            ["register", "a-list", items, "--reference=Item=z-item", "--compatibility=NONE"],
            ["register", "a-list", text],
            ["register", ":.test:text", text],
            ["delete", "a-list", "--version=1"],
        ]
        for command in commands:
            run(TIDELOG, "schema", *command, f"--url={source.url}")

        def copy() -> object:
            return json.loads(run(TIDELOG, "schema", "copy", f"--from={source.url}", f"--to={target.url}", "--json"))

        assert copy() == {"subjects": 3, "copied": 4, "skipped": 0}
        assert copy() == {"subjects": 3, "copied": 0, "skipped": 4}
        target.kill_and_restart()
        for path in ("/schemas?deleted=true&subjectPrefix=:*:", "/subjects/a-list/versions", "/config/a-list"):
            assert http_request("GET", target.url + path) == (200, http_request("GET", source.url + path)[1])
        registered = http_request("POST", f"{target.url}/subjects/a-list/versions", {"schema": '"int"'})
        assert registered == (200, {"id": 4})
