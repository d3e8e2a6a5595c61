"""Reads from programs which systems can run them, and names those systems for each installer.

Nothing here depends on the machine that builds. A program that no tag describes is refused.
"""

import re
import struct
from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum
from pathlib import Path

from commands import BuildError, require, run

Version = tuple[int, int]


class System(Enum):
    """The values are the ends of Rust's target triples."""

    GLIBC = "unknown-linux-gnu"
    STATIC_MUSL = "unknown-linux-musl"
    MACOS = "apple-darwin"


class Processor(Enum):
    X86_64 = "x86_64"
    AARCH64 = "aarch64"


@dataclass(frozen=True)
class Platform:
    system: System
    processor: Processor
    oldest: Version
    """The oldest version of glibc or macOS that the tags promise."""

    def triple(self) -> str:
        return f"{self.processor.value}-{self.system.value}"

    def wheel_tags(self) -> list[str]:
        """Follows PEP 600 for glibc, and PEP 656 for musl."""
        major, minor = self.oldest
        processor = self.processor.value
        match self.system:
            case System.GLIBC:
                return [f"manylinux_{major}_{minor}_{processor}"]
            case System.STATIC_MUSL:
                return [f"manylinux_{major}_{minor}_{processor}", f"musllinux_1_1_{processor}"]
            case System.MACOS:
                # From macOS 11 on, installers know only major versions.
                version = f"{major + 1}_0" if major >= 11 and minor > 0 else f"{major}_{minor}"
                return [f"macosx_{version}_{APPLE_PROCESSORS[self.processor]}"]

    def npm_suffix(self) -> str:
        """Returns the end of the package's name, by which the TypeScript fixture finds it."""
        cpu = NPM_PROCESSORS[self.processor]
        match self.system:
            case System.GLIBC:
                return f"linux-{cpu}-gnu"
            case System.STATIC_MUSL:
                return f"linux-{cpu}-musl"
            case System.MACOS:
                return f"darwin-{cpu}"

    def npm_constraints(self) -> dict[str, list[str]]:
        """Returns fields of package.json. It has none for the version of glibc or macOS."""
        cpu = NPM_PROCESSORS[self.processor]
        match self.system:
            case System.GLIBC:
                return {"os": ["linux"], "cpu": [cpu], "libc": ["glibc"]}
            case System.STATIC_MUSL:
                return {"os": ["linux"], "cpu": [cpu]}
            case System.MACOS:
                return {"os": ["darwin"], "cpu": [cpu]}


def read_platform(programs: Sequence[Path]) -> Platform:
    """Returns the platform that runs all of the programs."""
    platforms = [read_program(program) for program in programs]
    triples = sorted({platform.triple() for platform in platforms})
    if len(triples) > 1:
        raise BuildError(f"the programs are for {' and '.join(triples)}; build both with one --target")
    return max(platforms, key=lambda platform: platform.oldest)


def read_program(program: Path) -> Platform:
    with program.open("rb") as file:
        header = file.read(HEADER_BYTES_MAX)
    try:
        if header.startswith(ELF_64_LITTLE_ENDIAN):
            require("readelf", "install binutils")
            return parse_elf(run("readelf", "--wide", "--file-header", "--dynamic", "--notes", "-V", program))
        if header.startswith(MACH_O_64):
            return parse_mach_o(header)
        raise ValueError("it is not a 64-bit ELF or Mach-O program")
    except (ValueError, struct.error) as error:
        remedy = "`cargo install --locked --path .` installs without a package"
        raise BuildError(f"no platform tag describes {program}: {error}; {remedy}") from error


def parse_elf(report: str) -> Platform:
    """Reads the output of readelf."""
    fields = dict(re.findall(r"^ +(Machine|OS/ABI): +(.*)$", report, re.MULTILINE))
    processor = ELF_PROCESSORS.get(fields.get("Machine", ""))
    if processor is None or fields.get("OS/ABI") not in LINUX_ABIS:
        raise ValueError(f"it is for {', '.join(fields.values())}")
    libraries = set(re.findall(r"\(NEEDED\).*\[(.*)\]", report))
    if not libraries:
        # Only glibc's start-up code adds this note.
        if "NT_GNU_ABI_TAG" in report:
            raise ValueError("it has a static glibc, which loads the system's own to resolve host names")
        return Platform(System.STATIC_MUSL, processor, GLIBC_MIN)
    if not libraries <= MANYLINUX_LIBRARIES:
        raise ValueError(f"it needs {', '.join(sorted(libraries - MANYLINUX_LIBRARIES))}")
    versions = [parse_glibc_version(name) for name in re.findall(r"Name: GLIBC_(\S+)", report)]
    return Platform(System.GLIBC, processor, max([GLIBC_MIN, *versions]))


def parse_glibc_version(name: str) -> Version:
    if name == "ABI_DT_RELR":
        return GLIBC_WITH_PACKED_RELOCATIONS
    numbers = re.match(r"(\d+)\.(\d+)", name)
    if numbers is None:
        raise ValueError(f"it needs GLIBC_{name}")
    return int(numbers[1]), int(numbers[2])


def parse_mach_o(header: bytes) -> Platform:
    """Reads the load commands, whose layout is in <mach-o/loader.h>."""
    cpu_type, command_count = struct.unpack_from("<4xI8xI", header)
    if cpu_type not in MACH_O_PROCESSORS:
        raise ValueError(f"it is for processor type {cpu_type:#x}")
    oldest = None
    offset = MACH_O_HEADER_BYTES
    for _ in range(command_count):
        kind, size = struct.unpack_from("<II", header, offset)
        if size == 0:
            raise ValueError("it has an empty load command")
        command = header[offset : offset + size]
        offset += size
        if kind == LC_BUILD_VERSION:
            system, minor, major = struct.unpack_from("<8xIxBH", command)
            if system == PLATFORM_MACOS:
                oldest = (major, minor)
        elif kind == LC_VERSION_MIN_MACOSX:
            minor, major = struct.unpack_from("<9xBH", command)
            oldest = (major, minor)
        elif kind == LC_LOAD_DYLIB:
            (name_offset,) = struct.unpack_from("<8xI", command)
            library = command[name_offset:].partition(b"\0")[0].decode()
            if not library.startswith(MACOS_LIBRARY_FOLDERS):
                raise ValueError(f"it needs {library}")
    if oldest is None:
        raise ValueError("it names no version of macOS")
    return Platform(System.MACOS, MACH_O_PROCESSORS[cpu_type], oldest)


HEADER_BYTES_MAX = 1 << 20
NPM_PROCESSORS = {Processor.X86_64: "x64", Processor.AARCH64: "arm64"}
APPLE_PROCESSORS = {Processor.X86_64: "x86_64", Processor.AARCH64: "arm64"}

ELF_64_LITTLE_ENDIAN = b"\x7fELF\x02\x01"
ELF_PROCESSORS = {"Advanced Micro Devices X86-64": Processor.X86_64, "AArch64": Processor.AARCH64}
LINUX_ABIS = ("UNIX - System V", "UNIX - GNU")
# The oldest glibc that Rust supports.
GLIBC_MIN = (2, 17)
GLIBC_WITH_PACKED_RELOCATIONS = (2, 36)
MANYLINUX_LIBRARIES = {
    "ld-linux-aarch64.so.1",
    "ld-linux-x86-64.so.2",
    "libc.so.6",
    "libdl.so.2",
    "libgcc_s.so.1",
    "libm.so.6",
    "libpthread.so.0",
    "librt.so.1",
    "libutil.so.1",
}

MACH_O_64 = b"\xcf\xfa\xed\xfe"
MACH_O_HEADER_BYTES = 32
MACH_O_PROCESSORS = {0x0100_0007: Processor.X86_64, 0x0100_000C: Processor.AARCH64}
MACOS_LIBRARY_FOLDERS = ("/usr/lib/", "/System/Library/")
LC_LOAD_DYLIB = 0x0C
LC_VERSION_MIN_MACOSX = 0x24
LC_BUILD_VERSION = 0x32
PLATFORM_MACOS = 1
