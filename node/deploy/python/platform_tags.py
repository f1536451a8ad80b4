"""Reads from a program's headers which systems can run it, so the tags are also right for a cross-compiled one."""

import re
import struct

# The first bytes of 64-bit, little-endian programs, and the numbers of their processors.
ELF_MAGIC = b"\x7fELF\x02\x01"
ELF_MACHINES = {62: "x86_64", 183: "aarch64"}
MACH_O_MAGIC = b"\xcf\xfa\xed\xfe"
MACH_O_MACHINES = {0x01000007: "x86_64", 0x0100000C: "arm64"}

ELF_LINUX_ABIS = (0, 3)
SHT_DYNAMIC = 6
# LC_VERSION_MIN_MACOSX and LC_BUILD_VERSION, each with the offset of the oldest supported version in it.
MACOS_VERSION_COMMANDS = {0x24: 8, 0x32: 12}
# The oldest glibc 2.x that Rust supports.
OLDEST_GLIBC = 17


class UnsupportedPlatformError(Exception):
    def __init__(self) -> None:
        super().__init__("A wheel can only be built from a program for Linux or macOS, on x86-64 or 64-bit ARM.")


def platform_tags(program: bytes) -> list[str]:
    if program.startswith(ELF_MAGIC) and program[7] in ELF_LINUX_ABIS:
        if machine := ELF_MACHINES.get(read(program, "H", 18)):
            return [f"{system}_{machine}" for system in linux_systems(program)]
    elif program.startswith(MACH_O_MAGIC) and (machine := MACH_O_MACHINES.get(read(program, "I", 4))):
        return [f"{macos_system(program)}_{machine}"]
    raise UnsupportedPlatformError


def read(program: bytes, integer_format: str, offset: int) -> int:
    return int(struct.unpack_from(f"<{integer_format}", program, offset)[0])


def linux_systems(program: bytes) -> list[str]:
    names = dynamic_names(program)
    if versions := [int(minor) for minor in re.findall(rb"\0GLIBC_2\.(\d+)", names)]:
        # Packed relocations need glibc 2.36, which the program states under this name.
        oldest = 36 if b"\0GLIBC_ABI_DT_RELR\0" in names else OLDEST_GLIBC
        return [f"manylinux_2_{max(oldest, *versions)}"]
    if b".so" not in names:
        # A static program runs with either C library.
        return [f"manylinux_2_{OLDEST_GLIBC}", "musllinux_1_1"]
    if re.search(rb"\0libc\.(musl-|so\0)", names):
        return ["musllinux_1_2"]
    raise UnsupportedPlatformError


def dynamic_names(program: bytes) -> bytes:
    """Returns the string table that names the libraries and symbol versions that an ELF program needs."""
    table = read(program, "Q", 40)
    sections = [table + index * read(program, "H", 58) for index in range(read(program, "H", 60))]
    if not sections:
        raise UnsupportedPlatformError
    for section in sections:
        if read(program, "I", section + 4) == SHT_DYNAMIC:
            strings = sections[read(program, "I", section + 40)]
            start = read(program, "Q", strings + 24)
            return program[start : start + read(program, "Q", strings + 32)]
    return b""


def macos_system(program: bytes) -> str:
    command = 32
    for _ in range(read(program, "I", 16)):
        if offset := MACOS_VERSION_COMMANDS.get(read(program, "I", command)):
            _patch, minor, major = struct.unpack_from("<BBH", program, command + offset)
            # From macOS 11, installers accept only the minor version 0.
            return f"macosx_{major}_{minor if major < 11 else 0}"
        command += read(program, "I", command + 4)
    raise UnsupportedPlatformError
