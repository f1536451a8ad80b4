"""A broker with tiered storage, and a stand-in for a bucket and the identity services of its cloud."""

import json
import re
from urllib.parse import unquote
from xml.sax.saxutils import escape

from confluent_kafka.admin import AdminClient, ConfigResource
from harness import TIMEOUT, Broker, http_request, wait_until
from servers.gcs import error
from servers.object_store import StandIn

RECORDS = [b"%07d" % number + b"x" * 1017 for number in range(2500)]
TOPIC = {"remote.storage.enable": True, "local.retention.ms": 1000, "retention.ms": 3600000, "segment.bytes": 1048576}
AWS_KEY = {"storage.aws.access.key.id": "test", "storage.aws.secret.access.key": "s3-s3cret"}


def s3(url):
    return {"storage.s3.bucket.name": "lake", "storage.s3.endpoint.url": url}


class TieredBroker(Broker):
    """`store` has the settings after `rsm.config.`. The broker's metadata services are at `decoy`, on loopback."""

    def __init__(self, store, *flags, decoy="127.0.0.1:1", **environment):
        settings = {"remote.log.storage.system.enable": True, "log.retention.check.interval.ms": 1000}
        super().__init__(*flags, settings=settings | {f"rsm.config.{name}": value for name, value in store.items()})
        clouds = ("AWS_", "AZURE_", "GCE_", "GOOGLE_", "IDENTITY_")
        self.environment = {name: value for name, value in self.environment.items() if not name.startswith(clouds)}
        self.environment |= {
            "HOME": str(self.directory), "AWS_METADATA_ENDPOINT": f"http://{decoy}", "GCE_METADATA_ROOT": decoy,
            "GCE_METADATA_IP": decoy, "AZURE_MSI_ENDPOINT": f"http://{decoy}",
        }
        self.environment |= {name: str(value) for name, value in environment.items()}

    def metric(self, name):
        text = http_request("GET", f"http://{self.admin_address}/metrics")[1]
        return sum(float(value) for value in re.findall(rf"^tidelog_{name}(?:{{.*}})? (\S+)$", text, re.MULTILINE))

    def fill(self):
        """Writes the records to `events`, and waits until only the store has them."""
        self.create_topic("events", configs=TOPIC)
        self.produce("events", RECORDS)
        wait_until(lambda: self.metric("topic_log_size_bytes") == 0, "the local copies to be deleted")

    def assert_reads_all(self):
        assert [message.value() for message in self.consume("events", len(RECORDS))] == RECORDS

    def wait_for_log(self, text):
        wait_until(lambda: text in self.log(), f"{text!r} in the log")

    def assert_hides_secrets(self):
        admin = AdminClient(self.client_settings())
        [configs] = (it.result(TIMEOUT) for it in admin.describe_configs([ConfigResource("broker", "1")]).values())
        assert any(name.startswith("rsm.config.") for name in configs)
        views = [self.log(), self.cli("cluster", "status", "--json"), *(str(it.value) for it in configs.values())]
        assert not [line for view in views for line in view.splitlines() if "s3cret" in line]


class Cloud(StandIn):
    """The bucket `lake`, with three entries in each page of a listing, and the identity services of all three clouds.

    It verifies no signature.
    """

    def __init__(self, certificates=None):
        super().__init__(certificates)
        self.address = self.url.partition("://")[2]

    def logins(self):
        """Returns the Authorization headers of the requests for the bucket."""
        return "\n".join(it.headers.get("authorization", "") for it in self.requests if it.path.startswith("/lake"))

    def respond(self, request):
        bucket, _, name = unquote(request.path)[1:].partition("/")
        if bucket != "lake":
            return self.identity(request)
        if not name:
            return self.page(request.query)
        if request.method == "PUT":
            self.objects[name] = request.body
            return 200, {"ETag": '"1"'}, b""
        if name not in self.objects:
            return error(404, "NoSuchKey")
        if request.method == "DELETE":
            del self.objects[name]
            return 204, {}, b""
        content, headers = self.objects[name], {"ETag": '"1"', "Last-Modified": "Mon, 01 Jan 2024 00:00:00 GMT"}
        if "range" not in request.headers:
            return 200, headers, content
        first, last = map(int, request.headers["range"].removeprefix("bytes=").split("-"))
        return 206, headers | {"Content-Range": f"bytes {first}-{last}/{len(content)}"}, content[first:last + 1]

    def page(self, query):
        after = bytes.fromhex(query.get("continuation-token", "")).decode()
        remaining = sorted(name for name in self.names(query.get("prefix", "")) if name > after)
        entries = [
            f"<Contents><Key>{escape(name)}</Key><Size>{len(self.objects[name])}</Size>"
            "<LastModified>2024-01-01T00:00:00.000Z</LastModified></Contents>"
            for name in remaining[:3]
        ]
        if remaining[3:]:
            entries.append(f"<NextContinuationToken>{remaining[2].encode().hex()}</NextContinuationToken>")
        return 200, {}, f"<ListBucketResult>{''.join(entries)}</ListBucketResult>".encode()

    def identity(self, request):
        key = {"AccessKeyId": "from-service", "SecretAccessKey": "s3cret", "Expiration": "2099-01-01T00:00:00Z"}
        if request.query.get("Action") == "AssumeRoleWithWebIdentity":
            fields = "".join(f"<{name}>{value}</{name}>" for name, value in (key | {"SessionToken": "s3cret"}).items())
            result = "AssumeRoleWithWebIdentityResult"
            return 200, {}, f"<Response><{result}><Credentials>{fields}</Credentials></{result}></Response>".encode()
        if request.path.endswith(("/api/token", "/security-credentials/")):
            return 200, {}, b"name"
        token = {"access_token": "from-service", "expires_in": 3600, "expires_on": "4070908800"}
        return 200, {}, json.dumps(key | token | {"Token": "s3cret"}).encode()
