"""TLS, SASL and ACLs in the source and in the target cluster."""

import json

import pytest
from harness import Broker, Worker, wait_until
from mirroring import commit, committed, config, unique
from servers.kafka import PASSWORD, USER

AUTHORIZER = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"


def login(certificates, prefix, password=PASSWORD):
    module = "org.apache.kafka.common.security.scram.ScramLoginModule"
    return {
        f"{prefix}security.protocol": "SASL_SSL",
        f"{prefix}ssl.truststore.location": certificates["ca.crt"],
        f"{prefix}sasl.mechanism": "SCRAM-SHA-512",
        f"{prefix}sasl.jaas.config": f'{module} required username="{USER}" password="{password}";',
    }


def allow(cluster, user, operation, *resources):
    cluster.cli("acl", "add", "--allow-principal", f"User:{user}", "--operation", operation, *resources)


def test_secure_source_needs_only_the_right_to_read(kafka, certificates, broker, worker):
    name = unique()
    kafka.create_topic(name)
    kafka.produce(name, range(3))
    commit(kafka, name, name, 2)
    allow(kafka, USER, "Read", "--operation", "DescribeConfigs", "--topic", name)
    allow(kafka, USER, "Describe", "--group", name)
    settings = login(certificates, "source.cluster.")

    def create(kind, more):
        worker.create(kind, config(kind, kafka.secure_address, name, {**settings, **more}))

    create("Source", login(certificates, "source.cluster.", "wrong-secret"))
    assert kafka.secure_address in worker.wait_for_trace("Source", "SASL_AUTHENTICATION_FAILED")
    create("Source", {"source.cluster.ssl.truststore.location": certificates["client.crt"]})
    worker.wait_for_trace("Source", "TLS failed")
    create("Source", {})
    wait_until(lambda: "offset-syncs.topic.location=target" in worker.task("Source").get("progress", ""))
    for kind in ("Source", "Checkpoint"):
        create(kind, {"offset-syncs.topic.location": "target"})
    assert len(broker.consume(f"{name}.{name}", 3)) == 3
    assert committed(broker, name, f"{name}.{name}", 2).offset == 2
    assert "-secret" not in worker.log() + json.dumps(worker.request("GET", "/connectors?expand=info&expand=status"))


@pytest.mark.parametrize("names_target", [False, True])
def test_secure_target(kafka, certificates, broker, names_target):
    name = unique()
    broker.create_topic(name)
    broker.produce(name, range(3))
    allow(kafka, USER, "All", "--topic", f"{name}.{name}")
    target = {"target.cluster.bootstrap.servers": kafka.secure_address, **login(certificates, "target.cluster.")}
    with Worker(kafka.secure_address, login(certificates, "") | {"tidelog.rest.auth": "none"}) as worker:
        worker.create("m", config("Source", broker.address, name, target if names_target else {}))
        assert len(kafka.consume(f"{name}.{name}", 3)) == 3


def test_acls_are_copied_without_the_right_to_write(kafka):
    name = unique()
    kafka.create_topic(name)
    allow(kafka, "owner", "All", "--topic", name)
    allow(kafka, "writer", "Write", "--topic", name)
    allow(kafka, "other", "Read", "--topic", f"{name}-other")
    flags = ("--config", AUTHORIZER, "--config", "super.users=User:ANONYMOUS")
    with Broker(*flags) as target, Worker(target.address) as worker:
        worker.create("m", config("Source", kafka.address, name))
        [acl] = wait_until(lambda: target.cli("acl", "list", "--json").lower().splitlines())
    assert all(f'"{part}"' in acl for part in ("user:owner", "read", f"{name}.{name}"))
