"""Builds the wheel, which has the program `tidelog` and the Python package of that name.

pip calls this module as a build backend (PEP 517), and it then compiles the program. The script that builds the
archive runs it with a finished program. It needs only the standard library of Python 3.15, so neither downloads a
Python package. The same program and sources give the same wheel, with the same zlib.
"""

import argparse
import base64
import hashlib
import json
import re
import shutil
import stat
import subprocess
import sys
import zipfile
from pathlib import Path

from platform_tags import UnsupportedPlatformError, platform_tags

HERE = Path(__file__).resolve().parent
CHECKOUT = HERE.parents[2]
VERSION = re.findall(r'^version = "(.*)"', (CHECKOUT / "Cargo.toml").read_text("utf-8"), re.MULTILINE)[0]
NAME = f"tidelog-{VERSION}"
DIST_INFO = f"{NAME}.dist-info"
SCRIPT = f"{NAME}.data/scripts/tidelog"
METADATA = f"""\
Metadata-Version: 2.4
Name: tidelog
Version: {VERSION}
Summary: A log that speaks the Kafka wire protocol, and a pytest plugin that runs it as a test broker.
License-Expression: Apache-2.0
License-File: LICENSE
Classifier: Framework :: Pytest
Requires-Python: >=3.15
"""


class UnsupportedOperation(Exception):
    """The error that PEP 517 prescribes for a backend that builds no source distribution."""


def build_sdist(sdist_directory: str, config_settings: object = None) -> str:
    raise UnsupportedOperation("tidelog has no source distribution. Build the wheel from a clone or a git URL.")


def prepare_metadata_for_build_wheel(metadata_directory: str, config_settings: object = None) -> str:
    """Lets an installer resolve versions without compiling the program."""
    for name, content in metadata_files().items():
        path = Path(metadata_directory, name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
    return DIST_INFO


def build_wheel(wheel_directory: str, config_settings: object = None, metadata_directory: object = None) -> str:
    return write_wheel(compile_program(), Path(wheel_directory), zipfile.ZIP_DEFLATED).name


def compile_program() -> Path:
    if not shutil.which("cargo"):
        sys.exit(
            "Cannot compile tidelog: cargo is not on the PATH. Install Rust (https://rustup.rs) and a C compiler, "
            "or install a wheel that node/deploy/archive/build has built on another machine."
        )
    # Cargo reports the path, which depends on the user's variables and configuration.
    command = ["cargo", "build", "--locked", "--release", "--bin=tidelog", "--message-format=json-render-diagnostics"]
    cargo = subprocess.run(command, cwd=CHECKOUT, stdout=subprocess.PIPE, check=False)
    if cargo.returncode != 0:
        sys.exit(f"Cannot compile tidelog: cargo exited with status {cargo.returncode}. See its messages above.")
    messages = (json.loads(line) for line in cargo.stdout.splitlines() if line.startswith(b"{"))
    return Path([message["executable"] for message in messages if message.get("executable")][-1])


def metadata_files() -> dict[str, bytes]:
    return {
        f"{DIST_INFO}/METADATA": METADATA.encode(),
        f"{DIST_INFO}/entry_points.txt": b"[pytest11]\ntidelog = tidelog.pytest_plugin\n",
        f"{DIST_INFO}/licenses/LICENSE": (CHECKOUT / "LICENSE").read_bytes(),
    }


def record_line(name: str, content: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
    return f"{name},sha256={digest},{len(content)}\n"


def write_wheel(program: Path, directory: Path, compression: int) -> Path:
    files = {f"tidelog/{path.name}": path.read_bytes() for path in sorted(HERE.glob("tidelog/*.py"))}
    files |= {"tidelog/py.typed": b"", SCRIPT: program.read_bytes(), **metadata_files()}
    platforms = platform_tags(files[SCRIPT])
    tags = "".join(f"Tag: py3-none-{platform}\n" for platform in platforms)
    files[f"{DIST_INFO}/WHEEL"] = f"Wheel-Version: 1.0\nGenerator: tidelog\nRoot-Is-Purelib: false\n{tags}".encode()
    record = "".join(record_line(name, content) for name, content in files.items())
    files[f"{DIST_INFO}/RECORD"] = f"{record}{DIST_INFO}/RECORD,,\n".encode()

    path = directory / f"{NAME}-py3-none-{'.'.join(platforms)}.whl"
    with zipfile.ZipFile(path, "w") as wheel:
        for name, content in files.items():
            # An entry has a fixed time by default.
            entry = zipfile.ZipInfo(name)
            entry.external_attr = (stat.S_IFREG | (0o755 if name == SCRIPT else 0o644)) << 16
            wheel.writestr(entry, content, compression)
    return path


def main() -> None:
    parser = argparse.ArgumentParser(description="Build the wheel from a finished program, and print its path.")
    parser.add_argument("program", type=Path)
    parser.add_argument("directory", type=Path)
    parser.add_argument("--fast", action="store_true", help="do not compress")
    args = parser.parse_args()
    try:
        print(write_wheel(args.program, args.directory, zipfile.ZIP_STORED if args.fast else zipfile.ZIP_DEFLATED))
    except UnsupportedPlatformError as error:
        sys.exit(f"{args.program}: {error}")


if __name__ == "__main__":
    main()
