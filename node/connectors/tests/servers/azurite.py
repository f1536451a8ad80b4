"""Azurite, Microsoft's emulator of Azure Blob Storage, with the container `lake`. npm installs it."""

import base64
import hmac
import subprocess
from collections.abc import Sequence
from urllib.parse import quote, urlencode
from xml.etree import ElementTree

from harness import CACHE, Server

from servers.object_store import ObjectStore, fetch, require

VERSION = "3.38.0"
ACCOUNT, KEY = "testaccount", base64.b64encode(b"azure-s3cret").decode()


def shared_access_signature() -> str:
    # The order is that of the string to sign.
    fields = {"sp": "rwdlc", "ss": "b", "srt": "sco", "st": "", "se": "2099-01-01T00:00:00Z", "sip": "", "spr": ""}
    fields["sv"] = "2019-12-12"
    signature = hmac.digest(base64.b64decode(KEY), "\n".join([ACCOUNT, *fields.values(), ""]).encode(), "sha256")
    return urlencode({name: it for name, it in fields.items() if it} | {"sig": base64.b64encode(signature).decode()})


class Azurite(Server, ObjectStore):
    sink_class = "io.confluent.connect.azure.blob.AzureBlobStorageSinkConnector"
    source_class = "io.confluent.connect.azure.blob.storage.AzureBlobStorageSourceConnector"
    compression_key, poll_key = "az.compression.type", "azblob.poll.interval.ms"

    def __init__(self) -> None:
        super().__init__()
        home = CACHE / f"azurite-{VERSION}"
        self.program = home / "node_modules/.bin/azurite-blob"
        require("node", "run Azurite")
        if not self.program.exists():
            require("npm", "install Azurite")
            options = ["--silent", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix", str(home)]
            subprocess.run(["npm", "install", *options, f"azurite@{VERSION}"], check=True)
        self.environment |= {"AZURITE_ACCOUNTS": f"{ACCOUNT}:{KEY}", "APPLICATION_INSIGHTS_NO_STATSBEAT": "true"}
        self.connection = {
            "store.url": f"http://{self.address}/{ACCOUNT}", "azblob.container.name": "lake",
            "azblob.account.name": ACCOUNT, "azblob.account.key": KEY,
        }

    def command(self) -> Sequence[object]:
        options = ["--disableTelemetry", "--inMemoryPersistence", "--skipApiVersionCheck"]
        return [self.program, "--blobHost", "127.0.0.1", "--blobPort", self.port, *options]

    def request(self, method: str, path: str, query: str = "", body: bytes = b"") -> bytes:
        target = f"/{ACCOUNT}/lake{quote(path)}?{shared_access_signature()}{query}"
        return fetch(self.address, method, target, {"x-ms-blob-type": "BlockBlob"} if body else {}, body)

    def start(self) -> None:
        super().start()
        self.request("PUT", "", "&restype=container")

    def names(self, prefix: str) -> list[str]:
        page = ElementTree.fromstring(self.request("GET", "", f"&restype=container&comp=list&prefix={quote(prefix)}"))
        return [name.text or "" for name in page.iterfind("Blobs/Blob/Name")]

    def read(self, name: str) -> bytes:
        return self.request("GET", f"/{name}")

    def write(self, name: str, content: bytes) -> None:
        self.request("PUT", f"/{name}", body=content)
