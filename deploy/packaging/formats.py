"""Writes the programs into a wheel, an npm package or an archive.

The installed commands are the programs themselves. A launcher could not pass on SIGKILL, and would
repeat a terminal's SIGINT, on which a node stops without handing over its consensus groups.

No package has a dependency or an install script, so an installer looks up no name in a registry.
Times and owners are fixed, so the same programs give the same bytes.
"""

import base64
import gzip
import hashlib
import io
import json
import re
import stat
import tarfile
import tempfile
import time
import zipfile
from dataclasses import dataclass
from pathlib import Path

from commands import run
from platforms import Platform

ROOT = Path(__file__).resolve().parents[2]
PROGRAMS = ("chronon", "chronon-sim")


@dataclass(frozen=True)
class Release:
    version: str
    license: str
    platform: Platform
    binaries: Path


@dataclass(frozen=True)
class Member:
    """A file in a package."""

    path: str
    content: bytes
    mode: int = 0o644


def write_wheel(release: Release, out: Path, compression: int) -> None:
    """Follows the "Binary distribution format" of the Python Packaging User Guide."""
    # Cargo's 1.0.0-rc.1 is 1.0.0rc1 in a wheel's name, where hyphens separate the fields.
    version = re.sub(r"-(a|b|rc)(?:lpha|eta)?\.?", r"\1", release.version)
    stem = f"chronon_bin-{version}"
    tags = release.platform.wheel_tags()
    metadata = join_lines(
        "Metadata-Version: 2.4",
        "Name: chronon-bin",
        f"Version: {version}",
        f"Summary: {SUMMARY}",
        f"License-Expression: {release.license}",
        *(f"License-File: {name}" for name in LICENSES),
    )
    layout = join_lines(
        "Wheel-Version: 1.0",
        "Generator: chronon",
        "Root-Is-Purelib: false",
        *(f"Tag: py3-none-{tag}" for tag in tags),
    )
    members = [
        *read_programs(release, f"{stem}.data/scripts"),
        *read_documents(LICENSES, f"{stem}.dist-info/licenses"),
        Member(f"{stem}.dist-info/METADATA", metadata),
        Member(f"{stem}.dist-info/WHEEL", layout),
    ]
    record = f"{stem}.dist-info/RECORD"
    members.append(Member(record, join_lines(*map(format_record, members), f"{record},,")))
    write_zip(out / f"{stem}-py3-none-{'.'.join(tags)}.whl", members, compression)


def write_npm_package(release: Release, out: Path, compression: int) -> None:
    name = f"chronon-bin-{release.platform.npm_suffix()}"
    manifest = {
        "name": name,
        "version": release.version,
        "description": SUMMARY,
        "license": release.license,
        "engines": {"node": ">=26"},
        "bin": {program: f"bin/{program}" for program in PROGRAMS},
        # Yarn would otherwise keep the programs in a zip file, where they cannot run.
        "preferUnplugged": True,
        **release.platform.npm_constraints(),
    }
    members = [
        Member("package/package.json", join_lines(json.dumps(manifest, indent=2))),
        *read_documents(LICENSES, "package"),
        *read_programs(release, "package/bin"),
    ]
    write_tar(out / f"{name}-{release.version}.tgz", members, compression)


def write_archive(release: Release, out: Path, compression: int) -> None:
    stem = f"chronon-v{release.version}-{release.platform.triple()}"
    members = read_programs(release, f"{stem}/bin")
    members += read_documents(("README.md", "CHANGELOG.md", *LICENSES), stem)
    for shell, name in COMPLETIONS.items():
        script = run(release.binaries / "chronon", "completions", shell)
        members.append(Member(f"{stem}/completions/{name}", script.encode()))
    with tempfile.TemporaryDirectory() as pages:
        for program in PROGRAMS:
            run(release.binaries / program, "man", pages)
        for page in sorted(Path(pages).iterdir()):
            members.append(Member(f"{stem}/share/man/man1/{page.name}", page.read_bytes()))
    write_tar(out / f"{stem}.tar.gz", members, compression)


def read_programs(release: Release, folder: str) -> list[Member]:
    return [Member(f"{folder}/{name}", (release.binaries / name).read_bytes(), 0o755) for name in PROGRAMS]


def read_documents(names: tuple[str, ...], folder: str) -> list[Member]:
    return [Member(f"{folder}/{name}", (ROOT / name).read_bytes()) for name in names]


def join_lines(*lines: str) -> bytes:
    return "".join(f"{line}\n" for line in lines).encode()


def format_record(member: Member) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(member.content).digest()).decode().rstrip("=")
    return f"{member.path},sha256={digest},{len(member.content)}"


def write_zip(path: Path, members: list[Member], compression: int) -> None:
    with zipfile.ZipFile(path, "w") as archive:
        for member in members:
            entry = zipfile.ZipInfo(member.path, time.gmtime(MODIFIED_SECONDS)[:6])
            # pip keeps the permission to execute only if the mode is that of a regular file.
            entry.external_attr = (stat.S_IFREG | member.mode) << 16
            archive.writestr(entry, member.content, zipfile.ZIP_DEFLATED, compression)


def write_tar(path: Path, members: list[Member], compression: int) -> None:
    with (
        gzip.GzipFile(path, "wb", compression, mtime=MODIFIED_SECONDS) as compressed,
        tarfile.open(fileobj=compressed, mode="w") as archive,
    ):
        for member in members:
            entry = tarfile.TarInfo(member.path)
            entry.size = len(member.content)
            entry.mode = member.mode
            entry.mtime = MODIFIED_SECONDS
            archive.addfile(entry, io.BytesIO(member.content))


SUMMARY = "The server and the simulator of Chronon, a replicated database of scheduled events"
LICENSES = ("LICENSE-APACHE", "LICENSE-MIT")
COMPLETIONS = {"bash": "chronon.bash", "fish": "chronon.fish", "zsh": "_chronon"}
# The start of 2020. Zip files cannot hold a time before 1980.
MODIFIED_SECONDS = 1_577_836_800
