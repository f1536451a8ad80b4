"""MinIO as an S3 server with the bucket `lake`. micromamba installs it from conda-forge."""

import subprocess
from collections.abc import Sequence

from harness import CACHE, Server, free_address, http_request

from servers.object_store import require

VERSION = "2025.01.20.14.49.07"
ACCESS_KEY, SECRET = "test", "s3-s3cret"


class Minio(Server):
    def __init__(self) -> None:
        super().__init__()
        home = CACHE / f"minio-{VERSION}"
        self.program = home / "bin/minio"
        if not self.program.exists():
            require("micromamba", "install MinIO")
            package = ["--override-channels", "-c", "conda-forge", f"minio-server={VERSION}"]
            subprocess.run(["micromamba", "create", "-q", "-y", "-p", str(home), *package], check=True)
        self.bucket = self.directory / "data/lake"
        self.bucket.mkdir(parents=True)
        self.environment |= {"MINIO_ROOT_USER": ACCESS_KEY, "MINIO_ROOT_PASSWORD": SECRET, "HOME": str(self.directory)}
        self.environment |= {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off", "MINIO_CI_CD": "on"}

    def command(self) -> Sequence[object]:
        return [self.program, "server", "--quiet", "--address", self.address, "--console-address", free_address(), "data"]

    def is_ready(self) -> bool:
        return super().is_ready() and http_request("GET", f"http://{self.address}/minio/health/cluster")[0] == 200

    def names(self, prefix: str) -> list[str]:
        return [str(path.parent.relative_to(self.bucket)) for path in (self.bucket / prefix).rglob("xl.meta")]
