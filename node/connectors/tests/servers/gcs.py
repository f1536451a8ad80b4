"""A stand-in for the XML API of Google Cloud Storage. It checks signed tokens, and lists three entries per page."""

import base64
import hashlib
import json
import subprocess
import time
from email.utils import formatdate
from urllib.parse import unquote
from xml.sax.saxutils import escape

from harness import Certificates, scratch_directory

from servers.object_store import Request, Response, StandIn

ACCOUNT = "sink@test.invalid"


def error(status: int, code: str) -> Response:
    return status, {}, f"<Error><Code>{code}</Code><Message>{code}</Message></Error>".encode()


def service_account() -> str:
    key = subprocess.run(["openssl", "genrsa", "2048"], check=True, capture_output=True, text=True).stdout
    return json.dumps({"type": "service_account", "private_key_id": "1", "private_key": key, "client_email": ACCOUNT})


class Gcs(StandIn):
    sink_class = "io.confluent.connect.gcs.GcsSinkConnector"
    source_class = "io.confluent.connect.gcs.GcsSourceConnector"
    compression_key, poll_key = "gcs.compression.type", "gcs.poll.interval.ms"

    def __init__(self, certificates: Certificates) -> None:
        super().__init__(certificates)
        account = service_account()
        self.key = scratch_directory() / "key.pem"
        self.key.write_text(json.loads(account)["private_key"])
        self.tokens: dict[str, bool] = {}
        self.connection = {
            "store.url": self.url, "store.ssl.truststore.location": certificates["ca.crt"],
            "gcs.bucket.name": "lake", "gcs.credentials.json": account,
        }

    def is_authentic(self, token: str) -> bool:
        if token not in self.tokens:
            header, claims, signature = (base64.urlsafe_b64decode(part + "==") for part in token.split("."))
            assert json.loads(header)["alg"] == "RS256" and json.loads(claims)["iss"] == ACCOUNT
            assert time.time() < json.loads(claims)["exp"] <= time.time() + 3600
            command = ["openssl", "dgst", "-sha256", "-sign", str(self.key)]
            self.tokens[token] = signature == subprocess.check_output(command, input=token.rpartition(".")[0].encode())
        return self.tokens[token]

    def respond(self, request: Request) -> Response:
        if not self.is_authentic(request.headers["authorization"].removeprefix("Bearer ")):
            return error(401, "AuthenticationRequired")
        bucket, _, name = unquote(request.path)[1:].partition("/")
        if bucket != "lake":
            return error(404, "NoSuchBucket")
        if (request.method, name) == ("GET", ""):
            return self.page(request.query)
        assert not request.query and request.method != "POST", "a multipart upload cannot be conditional"
        assert len(name.encode()) <= 1024 and not {"\r", "\n"} & set(name)
        if request.method == "PUT":
            assert "content-length" in request.headers and request.headers["x-goog-if-generation-match"] == "0"
            if name in self.objects:
                return error(412, "PreconditionFailed")
            source = unquote(request.headers.get("x-goog-copy-source", "")).removeprefix("lake/")
            if source and source not in self.objects:
                return error(404, "NoSuchKey")
            self.objects[name] = self.objects[source] if source else request.body
        if name not in self.objects:
            return error(404, "NoSuchKey")
        if request.method == "DELETE":
            del self.objects[name]
            return 204, {}, b""
        headers = {"ETag": f'"{hashlib.md5(self.objects[name]).hexdigest()}"', "x-goog-generation": "1"}
        headers["Last-Modified"] = formatdate(usegmt=True)
        return 200, headers, b"" if request.method == "PUT" else self.objects[name]

    def page(self, query: dict[str, str]) -> Response:
        assert (query["list-type"], query["delimiter"]) == ("2", "/")
        prefix, after = query["prefix"], bytes.fromhex(query.get("continuation-token", "")).decode()
        children = {prefix + "".join(name[len(prefix):].partition("/")[:2]) for name in self.names(prefix)}
        remaining = sorted(name for name in children if name > after)
        entries = [
            f"<CommonPrefixes><Prefix>{escape(name)}</Prefix></CommonPrefixes>" if name.endswith("/") else
            f"<Contents><Key>{escape(name)}</Key><Size>{len(self.objects[name])}</Size>"
            f"<ETag>{hashlib.md5(self.objects[name]).hexdigest()}</ETag>"
            "<LastModified>2024-01-01T00:00:00.000Z</LastModified></Contents>"
            for name in remaining[:3]
        ]
        if remaining[3:]:
            entries.append(f"<NextContinuationToken>{remaining[2].encode().hex()}</NextContinuationToken>")
        return 200, {}, f"<ListBucketResult>{''.join(sorted(entries))}</ListBucketResult>".encode()
