#!/usr/bin/env python3
"""Builds Chronon's packages, and prints their paths. It publishes nothing.

  wheel              chronon and chronon-sim, for pip
  npm                chronon and chronon-sim, for npm
  archive            chronon and chronon-sim, with man pages and shell completions
  python-client      the Python client; building it needs pip
  typescript-client  the TypeScript client; building it needs npm

The programs must be able to run on this machine. Install a package by its path: in a public
registry, its name may belong to an unrelated project.
"""

import argparse
import json
import os
import shutil
import sys
import tempfile
import tomllib
from pathlib import Path

from commands import BuildError, require, run
from formats import PROGRAMS, ROOT, Release, write_archive, write_npm_package, write_wheel
from platforms import read_platform

PROGRAM_PACKAGES = {"wheel": write_wheel, "npm": write_npm_package, "archive": write_archive}
KINDS = [*PROGRAM_PACKAGES, "python-client", "typescript-client"]
COMPRESSION_DEFAULT = 6


def main() -> None:
    arguments = parse_arguments()
    out: Path = arguments.out.resolve()
    out.mkdir(parents=True, exist_ok=True)
    # The packages appear only once all are complete.
    with tempfile.TemporaryDirectory(prefix=".staging-", dir=out) as staging:
        build(arguments, Path(staging))
        for package in sorted(Path(staging).iterdir()):
            print(package.replace(out / package.name))


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument(
        "--only", nargs="+", action="extend", choices=KINDS, metavar="KIND", help="build only these packages"
    )
    parser.add_argument(
        "--out", type=Path, default=ROOT / "target/packages", metavar="DIR", help="default: target/packages"
    )
    source = parser.add_mutually_exclusive_group()
    source.add_argument("--binaries", type=Path, metavar="DIR", help="pack these programs, and run no cargo")
    source.add_argument("--target", metavar="TRIPLE", help="the target for cargo (default: this machine)")
    parser.add_argument(
        "--compression",
        type=int,
        choices=range(10),
        metavar="LEVEL",
        help=f"of the programs, from 0 for none to 9 (default: {COMPRESSION_DEFAULT})",
    )
    arguments = parser.parse_args()
    arguments.only = arguments.only or KINDS
    if PROGRAM_PACKAGES.keys().isdisjoint(arguments.only):
        for flag in ("binaries", "target", "compression"):
            if getattr(arguments, flag) is not None:
                parser.error(f"--{flag} has no effect on a client; remove it, or add `--only wheel`")
    if arguments.compression is None:
        arguments.compression = COMPRESSION_DEFAULT
    return arguments


def build(arguments: argparse.Namespace, out: Path) -> None:
    # The clients go first, so that a missing tool shows before the long compilation.
    if "typescript-client" in arguments.only:
        build_typescript_client(out)
    if "python-client" in arguments.only:
        build_python_client(out)
    writers = [write for kind, write in PROGRAM_PACKAGES.items() if kind in arguments.only]
    if writers:
        binaries = arguments.binaries or compile_programs(arguments.target)
        release = read_release(binaries.resolve())
        for write in writers:
            write(release, out, arguments.compression)


def build_python_client(out: Path) -> None:
    run(sys.executable, "-m", "pip", "wheel", "-q", "--no-deps", "--wheel-dir", out, ROOT / "clients/python")


def build_typescript_client(out: Path) -> None:
    require("npm", "install Node.js 26 or later, or pass `--only wheel python-client`")
    # A copy keeps node_modules and dist out of the source tree.
    with tempfile.TemporaryDirectory() as scratch:
        copy = Path(scratch) / "client"
        generated = shutil.ignore_patterns("node_modules", "dist")
        shutil.copytree(ROOT / "clients/typescript", copy, ignore=generated)
        run("npm", "ci", "--include=dev", "--ignore-scripts", "--no-audit", "--loglevel=error", cwd=copy)
        # A user's own `ignore-scripts` would skip the compiler, and leave the package empty.
        run("npm", "pack", "--ignore-scripts=false", "--loglevel=error", "--pack-destination", out, cwd=copy)


def compile_programs(target: str | None) -> Path:
    """Returns the folder of the built programs, which depends on Cargo's configuration."""
    require("cargo", "install Rust, or pass `--binaries DIR`")
    flags = ["--locked", "--profile=dist", "--bins", "--message-format=json-render-diagnostics"]
    flags += [f"--package={name}" for name in PROGRAMS]
    if target is not None:
        flags.append(f"--target={target}")
    for line in run("cargo", "build", *flags, cwd=ROOT).splitlines():
        executable = json.loads(line).get("executable")
        if executable is not None and Path(executable).name in PROGRAMS:
            return Path(executable).parent
    raise BuildError("cargo reported no program; pass its output folder as `--binaries DIR`")


def read_release(binaries: Path) -> Release:
    """Checks that the folder has both programs, for one platform and of this checkout's version."""
    package = tomllib.loads((ROOT / "Cargo.toml").read_text(encoding="utf-8"))["workspace"]["package"]
    version = package["version"]
    programs = [binaries / name for name in PROGRAMS]
    remedy = "leave out --binaries to build it"
    for program in programs:
        if not program.is_file() or not os.access(program, os.X_OK):
            raise BuildError(f"{program} is not an executable file; {remedy}")
    platform = read_platform(programs)
    for program in programs:
        reported = run(program, "-V").strip()
        if reported.split()[:2] != [program.name, version]:
            raise BuildError(f"{program} is {reported!r}, not {program.name} {version}; {remedy}")
    return Release(version, package["license"], platform, binaries)


if __name__ == "__main__":
    try:
        main()
    except (BuildError, OSError) as error:
        sys.exit(f"error: {error}")
