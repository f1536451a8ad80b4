"""Small file systems for a broker's data directory. Mounting them needs root."""

import contextlib
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

from harness import run, scratch_directory

MIB = 1 << 20
#: The smallest size at which each file system can be created, rounded up.
SIZES = {"ext4": 160 * MIB, "xfs": 320 * MIB, "btrfs": 320 * MIB, "tmpfs": 160 * MIB}


@contextlib.contextmanager
def mounted(kind: str, size: int | None = None, inodes: int | None = None) -> Iterator[Path]:
    """Mounts a new file system. Unmounting it also detaches its loop device."""
    directory = scratch_directory()
    path = directory / "volume"
    path.mkdir()
    size = size or SIZES[kind]
    if kind == "tmpfs":
        run("mount", "-t", "tmpfs", "-o", f"size={size}" + (f",nr_inodes={inodes}" if inodes else ""), "tmpfs", path)
    else:
        image = directory / "image"
        with image.open("wb") as file:
            file.truncate(size)
        options = ["-m0", *([f"-N{inodes}"] if inodes else [])] if kind == "ext4" else []
        run(f"mkfs.{kind}", "-q", *options, image)
        run("mount", "-o", "loop", image, path)
    try:
        yield path
    finally:
        run("umount", "--lazy", path)
        shutil.rmtree(directory)


def fill(volume: Path, leave: int = 0) -> None:
    """Takes all free space except for `leave` bytes, as another program would."""
    if leave:
        run("fallocate", f"--length={leave}", volume / "left")
    with (volume / "filler").open("ab", buffering=0) as file:
        for step in (16 * MIB, MIB, 4096):
            with contextlib.suppress(OSError):
                while True:
                    os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, step)
    if leave:
        (volume / "left").unlink()
        run("sync", "--file-system", volume)


def use_all_inodes(volume: Path) -> None:
    with contextlib.suppress(OSError):
        for number in range(1_000_000):
            (volume / f"empty-{number}").touch()
