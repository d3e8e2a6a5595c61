"""Tests the build script's platform tags and refusals, on small programs."""

import contextlib
import json
import os
import platform
import random
import shutil
import struct
import tempfile
import tomllib
import unittest
from pathlib import Path

import built
from commands import BuildError
from platforms import read_platform

VERSION = tomllib.loads((built.ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
INTEL = 0x0100_0007
ARM = 0x0100_000C


class InFolder(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def compile(self, name: str, source: str, *flags: str | Path) -> Path:
        built.require_readelf()
        if shutil.which("cc") is None:
            self.skipTest("cc is unavailable")
        (self.folder / "main.c").write_text(source)
        built.output("cc", "main.c", "-o", name, *flags, cwd=self.folder)
        return self.folder / name


@unittest.skipUnless(platform.libc_ver()[0] == "glibc", "these tests link with glibc")
class LinuxTags(InFolder):
    def compile_caller(self, function: str, *flags: str | Path) -> Path:
        """Links a program that needs only this function. It is never run."""
        source = f"int {function}(void); void _start(void) {{ {function}(); }}"
        return self.compile(function, source, "-nostartfiles", *flags)

    def test_the_newest_symbol_of_either_program_sets_the_glibc_version(self) -> None:
        old = self.compile_caller("getpid")
        new = self.compile_caller("getrandom")
        self.assertEqual(read_platform([old]).wheel_tags(), [f"manylinux_2_17_{platform.machine()}"])
        self.assertEqual(read_platform([old, new]).wheel_tags(), [f"manylinux_2_25_{platform.machine()}"])
        self.assertEqual(read_platform([old]).npm_constraints()["libc"], ["glibc"])

    def test_a_static_program_is_for_every_linux(self) -> None:
        found = read_platform([self.compile("static", "void _start(void) {}", "-static", "-nostdlib")])
        tags = [f"{system}_{platform.machine()}" for system in ("manylinux_2_17", "musllinux_1_1")]
        self.assertEqual(found.wheel_tags(), tags)
        self.assertNotIn("libc", found.npm_constraints())

    def test_a_library_that_a_system_may_lack_is_refused(self) -> None:
        library = self.compile("librare.so", "int rare(void) { return 0; }", "-shared")
        with self.assertRaisesRegex(BuildError, "it needs .*librare.so"):
            read_platform([self.compile_caller("rare", library)])


class MacTags(InFolder):
    def write(self, cpu: int, major: int, minor: int, library: bytes = b"/usr/lib/libSystem.B.dylib") -> Path:
        header = struct.pack("<8I", 0xFEEDFACF, cpu, 0, 2, 2, 112, 0, 0)
        build_version = struct.pack("<6I", 0x32, 24, 1, major << 16 | minor << 8, 0, 0)
        load_library = struct.pack("<6I64s", 0x0C, 88, 24, 0, 0, 0, library)
        program = self.folder / str(cpu)
        program.write_bytes(header + build_version + load_library)
        return program

    def test_the_tag_admits_no_macos_older_than_the_program_needs(self) -> None:
        for cpu, major, minor, tag, suffix in [
            (INTEL, 10, 14, "macosx_10_14_x86_64", "darwin-x64"),
            (ARM, 11, 0, "macosx_11_0_arm64", "darwin-arm64"),
            (ARM, 13, 3, "macosx_14_0_arm64", "darwin-arm64"),
        ]:
            found = read_platform([self.write(cpu, major, minor)])
            self.assertEqual(found.wheel_tags(), [tag])
            self.assertEqual(found.npm_suffix(), suffix)

    def test_a_library_that_a_system_may_lack_is_refused(self) -> None:
        with self.assertRaisesRegex(BuildError, "it needs /opt/libzstd.dylib"):
            read_platform([self.write(ARM, 11, 0, b"/opt/libzstd.dylib")])

    def test_programs_for_two_processors_are_refused(self) -> None:
        with self.assertRaisesRegex(BuildError, "aarch64-apple-darwin and x86_64-apple-darwin"):
            read_platform([self.write(ARM, 11, 0), self.write(INTEL, 11, 0)])

    def test_a_damaged_header_gives_a_tag_or_a_refusal(self) -> None:
        draws = random.Random(1)
        program = self.write(ARM, 11, 0)
        intact = program.read_bytes()
        for _ in range(300):
            damaged = bytearray(intact[: draws.randrange(1, 2 * len(intact))])
            damaged[draws.randrange(len(damaged))] = draws.choice([0, draws.randrange(256)])
            program.write_bytes(damaged)
            with contextlib.suppress(BuildError):
                self.assertRegex(read_platform([program]).wheel_tags()[0], r"^macosx_\d+_\d+_")


class Script(InFolder):
    def compile_programs(self, version: str) -> None:
        for name in ("chronon", "chronon-sim"):
            self.compile(name, f'#include <stdio.h>\nint main(void) {{ puts("{name} {version}"); }}')

    def check_refusal(self, kind: str, reason: str) -> None:
        out = self.folder / "out"
        result = built.attempt(*built.BUILD, "--only", kind, "--binaries", self.folder, "--out", out)
        self.assertNotEqual(result.returncode, 0)
        self.assertRegex(result.stderr, f"error: .*{reason}")
        self.assertEqual(list(out.glob("*")), [])

    def test_a_missing_program_is_refused(self) -> None:
        self.check_refusal("wheel", "chronon is not an executable file")

    def test_programs_of_another_version_are_refused(self) -> None:
        self.compile_programs("0.0.1")
        self.check_refusal("npm", f"not chronon {VERSION}")

    def test_a_flag_without_effect_is_refused(self) -> None:
        self.check_refusal("python-client", "--binaries has no effect")

    def test_the_programs_that_cargo_reports_give_the_same_bytes_as_given_ones(self) -> None:
        self.compile_programs(VERSION)
        cargo = self.folder / "cargo"
        artifact = json.dumps({"executable": str(self.folder / "chronon")})
        cargo.write_text(f"#!/bin/sh\necho \"$@\" > \"$0.arguments\"\necho '{{}}'\necho '{artifact}'\n")
        cargo.chmod(0o755)
        env = {**os.environ, "PATH": f"{self.folder}:{os.environ['PATH']}"}

        def build(*flags: str | Path) -> list[bytes]:
            kinds = ("wheel", "npm", "archive")
            paths = built.output(*built.BUILD, "--only", *kinds, "--out", self.folder, *flags, env=env)
            return [Path(path).read_bytes() for path in paths.splitlines()]

        packages = build()
        self.assertIn("--profile=dist", (self.folder / "cargo.arguments").read_text())
        self.assertEqual(len(packages), 3)
        self.assertEqual(packages, build("--binaries", self.folder))
