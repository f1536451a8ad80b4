"""Valid and invalid requests that manage ACLs, SCRAM credentials and quotas. The super user sends them in order."""

import itertools
import math
from collections.abc import Iterator

from harness.wire import Message

from .acl_fixture import ANY_ACL, Operation, Pattern, Permission, Resource, acl

#: The API, a label that is unique for it, and the request.
Script = Iterator[tuple[str, str, Message]]


def acl_validation() -> Script:
    values: dict[str, list[object]] = {
        "ResourceType": [0, Resource.Any, Resource.Cluster, Resource.DelegationToken, Resource.User, 99],
        "ResourceName": ["", "*", "a b/ü"],
        "ResourcePatternType": [0, Pattern.Any, Pattern.Match, 99],
        "Principal": ["", "alice", "*", "User:", ":a", "Group:a", "User:CN=a,O=b:c"],
        "Host": ["", "localhost", "::1", "127.0.0.0/8"],
        "Operation": [0, Operation.Any, Operation.CreateTokens, Operation.TwoPhaseCommit, 99],
        "PermissionType": [0, Permission.Any, 99],
    }
    valid = acl("Read Topic t")
    requests = {f"{key}={value}": [{**valid, key: value}, valid] for key in values for value in values[key]}
    requests |= {"empty": [], "twice": [valid, valid], "prefix *": [acl("Read Topic **")],
                 "cluster *": [acl("Alter Cluster *")], "cluster prefix": [acl("Alter Cluster kafka-cluster*")]}
    for label, creations in requests.items():
        yield "CreateAcls", label, {"Creations": creations}
        yield "DeleteAcls", f"all after {label}", {"Filters": [ANY_ACL]}


def acl_filters() -> Script:
    stored = [acl(text) for text in ("Read Topic foo", "All Topic foo*", "Write Topic f*", "Describe Topic *",
                                     "Deny Read Topic foobar", "Read Group foo", "Alter Cluster")]
    stored += [acl("Read Topic foo", "User:*"), acl("Read Topic foo", "User:bob", "127.0.0.2")]
    filters: list[Message] = [{"PatternTypeFilter": pattern, "ResourceNameFilter": name}
                              for pattern in Pattern for name in (None, "", "*", "fo", "foo", "foobar")]
    values: dict[str, list[object]] = {
        "ResourceTypeFilter": [0, Resource.Group, Resource.Cluster, Resource.User, 99],
        "PatternTypeFilter": [0, 99],
        "PrincipalFilter": ["", "bob", "User:bob", "User:*"],
        "HostFilter": ["", "*", "127.0.0.2"],
        "Operation": [0, Operation.All, Operation.Describe, 99],
        "PermissionType": [0, Permission.Deny, 99],
    }
    for fields in filters + [{key: value} for key in values for value in values[key]]:
        label = " ".join(f"{key}={value}" for key, value in fields.items())
        yield "CreateAcls", f"before {label}", {"Creations": stored}
        yield "DescribeAcls", label, ANY_ACL | fields
        yield "DeleteAcls", label, {"Filters": [ANY_ACL | fields]}
    yield "DeleteAcls", "no filter", {}
    yield "DeleteAcls", "overlapping", {"Filters": [ANY_ACL | {"ResourceNameFilter": "foo"}, ANY_ACL]}
    yield "DescribeAcls", "at the end", ANY_ACL


def credentials() -> Script:
    def upsert(name: str, mechanism: int = 1, **fields: object) -> Message:
        password = b"p" * (64 if mechanism == 2 else 32)
        return {"Name": name, "Mechanism": mechanism, "Iterations": 4096, "Salt": b"s", "SaltedPassword": password,
                **fields}

    def delete(name: str, mechanism: int = 1) -> Message:
        return {"Name": name, "Mechanism": mechanism}

    changes: dict[str, tuple[list[Message], list[Message]]] = {
        "empty": ([], []),
        "create": ([upsert("u"), upsert("v", 2), upsert("a=b,ü")], []),
        "second mechanism": ([upsert("u", 2, Iterations=8192)], []),
        "replace": ([upsert("u", Iterations=5000)], []),
        "iterations": ([upsert(f"i{it}", Iterations=it) for it in (-1, 0, 4095, 16384, 16385)], []),
        "mechanisms": ([upsert("m0", 0), upsert("m3", 3)], [delete("d0", 0), delete("d3", 3)]),
        "empty name": ([upsert("")], []),
        "delete empty name": ([], [delete("")]),
        "twice": ([upsert("twice"), upsert("twice")], []),
        "upsert and delete": ([upsert("u")], [delete("u")]),
        "delete missing": ([], [delete("missing"), delete("v")]),
        "delete": ([], [delete("v", 2), delete("u")]),
    }
    for label, (upsertions, deletions) in changes.items():
        yield "AlterUserScramCredentials", label, {"Upsertions": upsertions, "Deletions": deletions}
        yield "DescribeUserScramCredentials", f"after {label}", {"Users": None}
    for names in ([], ["u", "missing"], ["u", "u"], [""]):
        yield "DescribeUserScramCredentials", str(names), {"Users": [{"Name": name} for name in names]}
    for label, upsertions in {
        "both mechanisms": [upsert("both"), upsert("both", 2)],
        "empty salt": [upsert("s", Salt=b"")],
        "empty password": [upsert("p", SaltedPassword=b"")],
        "short password": [upsert("p", SaltedPassword=b"p")],
    }.items():
        yield "AlterUserScramCredentials", label, {"Upsertions": upsertions}


def quotas() -> Script:
    def entry(entity: str, *values: float | None, key: str = "producer_byte_rate") -> Message:
        """`entity` holds `TYPE=NAME`, or `TYPE` for the default. The value None removes the quota."""
        parts = (part.partition("=") for part in entity.split())
        return {"Entity": [{"EntityType": kind, "EntityName": name if named else None} for kind, named, name in parts],
                "Ops": [{"Key": key, "Value": value or 0, "Remove": value is None} for value in values]}

    def describe(label: str, *components: tuple[str, int, str | None]) -> Script:
        items = [{"EntityType": kind, "MatchType": match, "Match": name} for kind, match, name in components]
        for strict in (False, True):
            yield "DescribeClientQuotas", f"{label} {strict=}", {"Components": items, "Strict": strict}

    entities = [" ".join(it) for it in itertools.product(("", "user", "user=u"), ("", "client-id", "client-id=c"))]
    yield "AlterClientQuotas", "all entities", {"Entries": [entry(it, 1e9) for it in entities]}
    yield "AlterClientQuotas", "second key", {"Entries": [entry("user=u", 2e9, key="consumer_byte_rate")]}
    yield "AlterClientQuotas", "validate", {"Entries": [entry("user=validated", 1e9)], "ValidateOnly": True}
    yield from describe("all")
    users = [("user", 0, "u"), ("user", 1, None), ("user", 2, None)]
    clients = [("client-id", 0, "c"), ("client-id", 1, None), ("client-id", 2, None)]
    unusual = [("user", 0, "x"), ("user", 0, None), ("user", 1, "u"), ("user", 2, "u"), ("user", 9, None),
               ("", 2, None), ("other", 2, None), ("ip", 2, None)]
    pairs = [*itertools.product(users, clients), (users[0], users[1]), (users[0], ("ip", 2, None))]
    for component in [*users, *clients, *unusual]:
        yield from describe(str(component), component)
    for pair in pairs:
        yield from describe(str(pair), *pair)
    yield "AlterClientQuotas", "remove", {"Entries": [entry(it, None) for it in [*entities[1:], "user=missing"]]}
    yield from describe("after removal")
    changes = {f"value {it}": [entry("user=x", it)] for it in (0, -1, 1.5, 1e18, 1e30, math.inf, math.nan)}
    changes |= {f"entity {it}": [entry(it, 1e9)]
                for it in ("user=", "client-id=", "other=x", "user=x user=y", "ip=127.0.0.2", "user=x ip=127.0.0.2")}
    changes |= {f"key {it}": [entry("user=x", 50, key=it)]
                for it in ("other", "request_percentage", "controller_mutation_rate", "connection_creation_rate")}
    changes |= {"no entry": [], "no operation": [entry("user=x")], "key twice": [entry("user=x", 1e9, 2e9)],
                "entity twice": [entry("user=x", 1e9), entry("user=x", 2e9)],
                "remove unknown key": [entry("user=x", None, key="other")],
                "connection rate": [entry("ip=127.0.0.2", 50, key="connection_creation_rate")]}
    for label, entries in changes.items():
        yield "AlterClientQuotas", label, {"Entries": entries, "ValidateOnly": True}


def script() -> Script:
    return itertools.chain(acl_validation(), acl_filters(), credentials(), quotas())
