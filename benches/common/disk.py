"""The file system under test: its loop device, its byte counter, its raw speed and the eviction of cached files."""

import contextlib
import mmap
import os
import shutil
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from . import BenchmarkError
from .protocol import KIB, MIB

RAW_BLOCK_BYTES, RAW_THREADS = 8 * MIB, 2


def run(*command: str | Path) -> str:
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    if result.returncode:
        raise BenchmarkError(f"{command[0]} failed: {result.stderr.strip()}")
    return result.stdout.strip()


@contextlib.contextmanager
def loop_file_system(directory: Path, size: int) -> Iterator[Path]:
    """Mounts a new ext4 file system with a journal. Its image is sparse, and direct I/O keeps it out of the cache."""
    image, mount = directory / "image", directory / "mount"
    mount.mkdir()
    with image.open("wb") as file:
        file.truncate(size // MIB * MIB)
    # Lazy initialization would write to the device during the measurements.
    run("mkfs.ext4", "-q", "-b4096", "-m0", "-N65536", "-j", "-Elazy_itable_init=0,lazy_journal_init=0", image)
    with contextlib.ExitStack() as stack:
        device = run("losetup", "--find", "--show", "--direct-io=on", image)
        stack.callback(run, "losetup", "--detach", device)
        run("mount", device, mount)
        stack.callback(run, "umount", mount)
        yield mount


def device_counters(directory: Path) -> list[int]:
    """Returns the statistics of the block device that holds the directory."""
    device = directory.stat().st_dev
    stat = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
    if not stat.exists():
        raise BenchmarkError(f"{directory} is not on a block device; pass --loop or another --dir")
    return [int(it) for it in stat.read_text().split()]


def device_bytes(directory: Path) -> int:
    """Returns the bytes written so far."""
    return device_counters(directory)[6] * 512


def device_reads(directory: Path) -> int:
    """Returns the read operations completed so far. Those that the kernel has merged count as one."""
    return device_counters(directory)[0]


def stored_bytes(directory: Path) -> int:
    total = 0
    for file in directory.rglob("*"):
        with contextlib.suppress(FileNotFoundError):
            total += 512 * file.stat().st_blocks
    return total


@contextlib.contextmanager
def space_samples(directory: Path) -> Iterator[list[int]]:
    """Samples the directory's space during the block. It follows the whole file system, which costs less CPU."""
    samples = [stored_bytes(directory)]
    others = shutil.disk_usage(directory).used - samples[0]
    stop = threading.Event()

    def repeat() -> None:
        while not stop.wait(0.05):
            samples.append(shutil.disk_usage(directory).used - others)

    with ThreadPoolExecutor() as pool:
        task = pool.submit(repeat)
        try:
            yield samples
        finally:
            stop.set()
        task.result()


def wait_until_freed(directory: Path) -> None:
    """Waits until the file system has gained no more free space for a while."""
    while True:
        used = shutil.disk_usage(directory).used
        time.sleep(1.2)
        if shutil.disk_usage(directory).used > used - 1e7:
            return


def sync(directory: Path) -> None:
    run("sync", "--file-system", directory)


def evict(directory: Path) -> None:
    """Drops the directory's files from the page cache."""
    sync(directory)
    for parent, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(FileNotFoundError), open(Path(parent, name), "rb", buffering=0) as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@contextlib.contextmanager
def direct_file(directory: Path, size: int) -> Iterator[int]:
    file = os.open(directory, os.O_TMPFILE | os.O_RDWR | os.O_DIRECT | os.O_DSYNC)
    try:
        os.posix_fallocate(file, 0, size)
        sync(directory)
        yield file
    finally:
        os.close(file)


def aligned_noise(size: int) -> mmap.mmap:
    block = mmap.mmap(-1, size)
    block.write(os.urandom(size))
    return block


def raw_rates(directory: Path, size: float, read: bool = False) -> dict[str, float]:
    """Measures durable sequential writes to a new file, and optionally reads of it, in MB/s."""
    positions, rates = range(0, int(size), RAW_BLOCK_BYTES), {}
    with (direct_file(directory, len(positions) * RAW_BLOCK_BYTES) as file, aligned_noise(RAW_BLOCK_BYTES) as block,
          ThreadPoolExecutor(RAW_THREADS) as pool):
        started = time.monotonic()
        total = sum(pool.map(lambda at: os.pwritev(file, [block], at), positions))
        rates["write"] = total / 1e6 / (time.monotonic() - started)
        if read:
            started = time.monotonic()
            total = sum(pool.map(lambda at: os.preadv(file, [block], at), positions))
            rates["read"] = total / 1e6 / (time.monotonic() - started)
    return rates


def raw_latencies(directory: Path) -> list[float]:
    """Returns the seconds taken by durable 4 KiB overwrites."""
    latencies = []
    with direct_file(directory, MIB) as file, aligned_noise(MIB) as whole, aligned_noise(4 * KIB) as block:
        os.pwrite(file, whole, 0)
        for at in range(0, MIB, len(block)):
            started = time.monotonic()
            os.pwrite(file, block, at)
            latencies.append(time.monotonic() - started)
    return latencies
