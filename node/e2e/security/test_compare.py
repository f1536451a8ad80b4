"""Compares tidelog's authorization with that of Apache Kafka's StandardAuthorizer, request by request.

Both brokers receive the requests of acl_requests.py under each set of ACLs in `profiles`, and then those of
acl_administration.py. Each response is reduced to its error codes, names and authorized operations. Every difference
must match a rule in acl_differences.txt, and every rule must match a difference.
"""

import collections
import pathlib
import re
from collections.abc import Iterator

from confluent_kafka import KafkaError
from harness import Broker, Kafka
from harness.wire import Connection, Message, api_names, definitions, versions

from .acl_administration import script
from .acl_fixture import Fixture, Operation, acl, call_settled
from .acl_requests import CASES
from .secure_broker import AUTHORIZER, password, plain_users

#: The facts of each response by their paths. The key holds the API, label, version and profile, separated by tabs.
Results = dict[str, dict[str, str]]

#: Fields that identify an item of a list.
IDENTIFIERS = ("Name", "Topic", "TopicName", "TopicId", "GroupId", "Key", "TransactionalId", "ResourceType",
               "ResourceName", "PatternType", "Principal", "Host", "Operation", "PermissionType", "User", "Mechanism",
               "Partition", "PartitionIndex", "Index")
VALUES = ("Iterations", "Value", "CommittedOffset", "NumPartitions", "NextCursor", "EligibleLeaderReplicas")
#: Fields whose content depends on the broker. Only whether they are empty is compared.
OPAQUE = ("Records", "Configs", "Brokers", "ApiKeys", "CurrentVoters", "Nodes", "ActiveProducers")
IGNORED = ("SupportedFeatures", "FinalizedFeatures", "NodeEndpoints", "Observers", "Entity")


def profiles(allow_everyone: bool) -> dict[str, list[Message]]:
    """Returns the sets of ACLs under which the user alice sends the requests."""
    named = ("Topic", "Group", "TransactionalId")

    def everything(principal: str = "User:alice", host: str = "*", prefix: str = "") -> list[Message]:
        return [acl(f"{prefix}All {it}", principal, host) for it in ("Cluster", *(f"{kind} *" for kind in named))]

    def parse(*texts: str) -> dict[str, list[Message]]:
        return {text: [acl(part) for part in text.split(" + ")] for text in texts}

    if allow_everyone:
        others = [acl(f"Describe {kind}", "User:bob") for kind in (*named, "Cluster")]
        chosen = {"none": [], "ACLs of another user": others, "wildcards of another user": everything("User:bob"),
                  **parse("Deny Write Topic + Read Group a-group + Describe Cluster")}
        return {f"open: {name}": acls for name, acls in chosen.items()}
    operations = [it.name for it in Operation if Operation.All <= it <= Operation.IdempotentWrite]
    return {
        "none": [],
        **parse(*(f"{operation} {kind}" for kind in (*named, "Cluster") for operation in operations)),
        **parse(
            "Read Group + Read Topic", "Read Group + Describe Topic", "Delete Group + Read Topic",
            "Create Topic + DescribeConfigs Topic", "Create Topic + Describe Topic", "Create Cluster + Describe Topic",
            "Write TransactionalId + Write Topic", "Write TransactionalId + Read Group",
            "Write TransactionalId + Read Group + Read Topic",
            "All Topic a-topic + All Group a-group + All TransactionalId a-txn",
            "All Topic a- + All Group A-GROUP + All TransactionalId **",
            "Write Topic a-topic + Deny Write Topic", "Write Topic + Deny Write Topic a-topic",
            "Write Topic + Deny All Topic *", "All Cluster + Deny All Topic + Deny All Group",
        ),
        "everything": everything(),
        "everything but b-": everything() + [acl(f"Deny All {kind} b-*") for kind in named],
        **{f"everything but {it}": everything() + [acl(f"Deny {it} {kind}") for kind in (*named, "Cluster")]
           for it in ("Describe", "Read", "DescribeConfigs")},
        "any user": everything("User:*"),
        "any user denied": everything() + everything("User:*", prefix="Deny "),
        "other principals": everything("User:Alice") + everything("Group:alice") + everything("User:ali*"),
        "this host": everything(host="127.0.0.1") + everything(host="127.0.0.2", prefix="Deny "),
        "this host denied": everything() + everything(host="127.0.0.1", prefix="Deny "),
        "another host": everything(host="127.0.0.2"),
    }


class Session:
    """Sends requests to one broker as one user, and records the facts of the responses."""

    def __init__(self, port: int, user: str, fixture: Fixture) -> None:
        self.connection, self.fixture = Connection(port, user, password(user)), fixture
        self.results: Results = {}

    def send(self, api: str, label: str, version: int, profile: str, request: Message) -> None:
        key = f"{api}\t{label}\t{version}\t{profile}"
        try:
            # Kafka rejects a fetch by an unknown replica with an error that is transient otherwise.
            call = Connection.call if label == "replica" else call_settled
            self.fixture.response = call(self.connection, api, version, request)
            self.results[key] = dict(self.facts("", self.fixture.response))
        except ConnectionError:
            self.results[key] = {"connection": "closed"}
        if "connection" in self.results[key] or api.startswith("Sasl"):
            self.connection.connect()

    def was_requested(self, name: str) -> bool:
        request = self.connection.last_request
        return name.encode() in request or self.fixture.topic_ids.get(name, name.encode()) in request

    def identify(self, item: Message) -> str:
        parts = sorted(f"{it['EntityType']}={it['EntityName']}" for it in item.get("Entity", []))
        for key in IDENTIFIERS:
            if key == "TopicId" and any(item.get(key, b"")):
                parts.append("#" + next((name for name, it in self.fixture.topic_ids.items() if it == item[key]), ""))
            elif key != "TopicId" and key in item:
                parts.append(str(item[key]))
        return ",".join(parts)

    def facts(self, path: str, message: Message) -> Iterator[tuple[str, str]]:
        yield path or "/", error_name(message.get("ErrorCode") or message.get("PartitionErrorCode") or 0)
        for key, value in message.items():
            if key == "TopicConfigErrorCode":
                yield f"{path}/{key}", error_name(value)
            elif key.endswith("AuthorizedOperations") and value >= 0:
                yield f"{path}/{key}", "+".join(it.name for it in Operation if value >> it & 1) or "0"
            elif key == "ErrorMessage":
                names = re.findall(r"\b[ab]-[a-z]+", value or "")
                yield from ((f"{path}/{key}", it) for it in names if it.encode() not in self.connection.last_request)
            elif key in VALUES:
                yield f"{path}/{key}", str(value)
            elif key in OPAQUE and value:
                yield f"{path}/{key}", "present"
            elif isinstance(value, list) and key not in IGNORED:
                yield from self.list_facts(path, [item for item in value if isinstance(item, dict)])

    def list_facts(self, path: str, items: list[Message]) -> Iterator[tuple[str, str]]:
        seen = collections.Counter[str]()
        for index, item in enumerate(items):
            name = self.identify(item) or ("no entity" if "Entity" in item else str(index))
            # Listings hold topics that Kafka creates and deletes in the background.
            if (temporary := re.match(r"[ab]-\w+\.\d+", name)) and not self.was_requested(temporary[0]):
                continue
            name = re.sub(r"([ab]-\w+)\.\d+", r"\1", name)
            yield from self.facts(f"{path}/{name}" + "'" * seen[name], item)
            # Kafka may spread the partitions of a topic over several items. Other repetitions get an apostrophe.
            seen[name] += "Partitions" not in item


def error_name(code: int) -> str:
    return KafkaError(code).name() if code else "ok"


def advertised_versions(connection: Connection) -> dict[str, list[int]]:
    """Returns the versions to test for each API that tidelog advertises."""
    names, chosen = api_names(), {}
    for advertised in connection.call("ApiVersions", 0, {})["ApiKeys"]:
        api = names[advertised["ApiKey"]]
        assert api in CASES, f"tidelog advertises {api}, which has no case in acl_requests.py"
        oldest = max(advertised["MinVersion"], versions(definitions()[f"{api}Request"]["validVersions"])[0])
        chosen[api] = sorted({oldest, *CASES[api][1], advertised["MaxVersion"]})
    return {api: chosen[api] for api in CASES if api in chosen}


def record(broker: Broker, apis: dict[str, list[int]], allow_everyone: bool) -> Results:
    fixture = Fixture(Connection(broker.port, "admin", password("admin")))
    alice, admin = (Session(broker.port, user, fixture) for user in ("alice", "admin"))
    for profile, acls in profiles(allow_everyone).items():
        fixture.set_acls(acls)
        for api, version in ((name, it) for name in apis for it in apis[name]):
            for label, request in CASES[api][0](fixture, version):
                alice.send(api, label, version, profile, request)
    fixture.set_acls([])
    for api, label, request in () if allow_everyone else script():
        admin.send(api, label, apis[api][-1], "super user", request)
        if not api.startswith("Describe"):
            fixture.await_metadata()
    return alice.results | admin.results


def settings(allow_everyone: bool) -> dict[str, object]:
    return {
        **AUTHORIZER,
        "allow.everyone.if.no.acl.found": str(allow_everyone).lower(),
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": plain_users("admin", "alice"),
        "offsets.topic.num.partitions": 1,
        "transaction.state.log.num.partitions": 1,
    }


def record_kafka(apis: dict[str, list[int]], everyone: bool) -> Results:
    # The broker's connections to itself are anonymous. The other settings only save time.
    own = {"super.users": "User:admin;User:ANONYMOUS", "controller.quorum.append.linger.ms": 0,
           "share.coordinator.state.topic.replication.factor": 1, "share.coordinator.state.topic.min.isr": 1,
           "share.coordinator.state.topic.num.partitions": 1, "share.coordinator.append.linger.ms": 0,
           "group.coordinator.append.linger.ms": 0, "log.index.size.max.bytes": 65536}
    with Kafka(listeners=["SASL_PLAINTEXT"], settings=settings(everyone) | own) as broker:
        return record(broker, apis, everyone)


def differences(kafka: Results, tidelog: Results) -> dict[str, list[tuple[str, str]]]:
    """Returns each difference with the versions and profiles in which it occurs."""
    assert kafka.keys() == tidelog.keys(), "the brokers received different requests"
    found = collections.defaultdict(list)
    for key, expected in kafka.items():
        api, label, version, profile = key.split("\t")
        actual = tidelog[key]
        paths = ["/"] if "connection" in expected | actual else sorted(expected | actual)
        for path in paths:
            parent = path.rpartition("/")[0]
            if expected.get(path) != actual.get(path) and (parent in expected) == (parent in actual):
                theirs, ours = (it.get(path, it.get("connection", "absent")) for it in (expected, actual))
                found[f"{api} ({label}) {path}: Kafka {theirs}, tidelog {ours}"].append((version, profile))
    return found


def test_requests_have_the_results_that_kafka_gives() -> None:
    tidelog: Results = {}
    kafka: Results = {}
    for everyone in (False, True):
        with Broker(listeners=["SASL_PLAINTEXT"], settings=settings(everyone)) as node:
            apis = advertised_versions(Connection(node.port, "admin", password("admin")))
            tidelog |= record(node, apis, everyone)
            node.assert_healthy()
        kafka |= record_kafka(apis, everyone)
    print(f"compared {len(kafka)} requests")

    lines = pathlib.Path(__file__).with_name("acl_differences.txt").read_text().splitlines()
    rules = [line for line in lines if line and not line.startswith("#")]
    found = differences(kafka, tidelog)
    unexpected = [text for text in found if not any(re.match(rule, text) for rule in rules)]
    for text in unexpected:
        numbers, names = (list(dict.fromkeys(column)) for column in zip(*found[text]))
        print(f"{text} [v{','.join(numbers)}; {len(names)} profiles: {'; '.join(names[:3])}]")
    assert not unexpected
    assert not [rule for rule in rules if not any(re.match(rule, text) for text in found)], "unused rules"
    # A Fetch with a replica id has the results that Kafka gives a consumer.
    for key in (it for it in tidelog if it.startswith("Fetch\treplica")):
        assert tidelog[key].items() <= kafka[key.replace("replica", "consumer")].items(), key
