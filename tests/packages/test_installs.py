"""Installs each package into an empty folder. The PATH has neither Rust nor Chronon."""

import filecmp
import json
import os
import select
import shutil
import signal
import subprocess
import sys
import tempfile
import unittest
import zipfile
from email import message_from_bytes
from importlib.util import find_spec
from pathlib import Path

import built

PROJECT = Path(__file__).parent / "project"
# A short run of a single node.
SEED = "13"


class Installation(unittest.TestCase):
    home: Path
    env: dict[str, str]
    commands: Path
    """The folder in which the installer puts the programs."""

    @classmethod
    def create_home(cls, *tools: str) -> None:
        """Creates a folder whose name has a space, and a PATH with only these tools."""
        cls.home = Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="a user "))).resolve()
        path = cls.home / "path"
        path.mkdir()
        for tool in tools:
            program = shutil.which(tool)
            if program is None:
                raise unittest.SkipTest(f"{tool} is unavailable")
            (path / tool).symlink_to(program)
        hidden = ("CHRONON_", "CARGO", "RUST", "PYTHON", "VIRTUAL_ENV", "NODE_PATH")
        cls.env = {name: value for name, value in os.environ.items() if not name.startswith(hidden)}
        cls.env["PATH"] = str(path)

    @classmethod
    def output(cls, *command: str | Path) -> str:
        return built.output(*command, cwd=cls.home, env=cls.env)

    def check_programs(self) -> None:
        for name in ("chronon", "chronon-sim"):
            self.assertTrue(filecmp.cmp(self.commands / name, built.BINARIES / name, shallow=False), name)
            result = built.attempt(self.commands / name, "--nonsense", env=self.env)
            self.assertEqual(result.returncode, 2, result.stderr)

    def check_replay(self) -> None:
        verdict = json.loads(self.output(self.commands / "chronon-sim", "replay", SEED, "--json"))
        self.assertEqual(verdict["seed"], int(SEED))
        self.assertGreater(verdict["steps"], 0)

    def check_sigterm(self) -> None:
        command = [str(self.commands / "chronon"), "serve", "--dev", "--json"]
        command += [f"--{port}=127.0.0.1:0" for port in ("http", "grpc", "requests")]
        node = self.enterContext(
            subprocess.Popen(command, env=self.env, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        )
        self.addCleanup(node.kill)
        assert node.stdout is not None
        announced, _, _ = select.select([node.stdout], [], [], built.SECONDS_MAX)
        self.assertTrue(announced, "the node printed no addresses")
        node.send_signal(signal.SIGTERM)
        _, log = node.communicate(timeout=built.SECONDS_MAX)
        self.assertEqual(node.returncode, 0, log)
        self.assertIn("shutting down", log)

    def check_search_order(self, package: Path, *start: str | Path) -> None:
        """Runs `start`, which uses the fixture, with another `chronon` on the PATH."""
        decoy = Path(self.env["PATH"]) / "chronon"
        decoy.write_text("#!/bin/sh\necho the decoy ran >&2\n")
        decoy.chmod(0o755)
        self.addCleanup(decoy.unlink, missing_ok=True)
        self.output(*start)
        chosen = {**self.env, "CHRONON_BINARY": str(decoy)}
        self.assertIn("the decoy ran", built.attempt(*start, cwd=self.home, env=chosen).stderr)

        removed = package.rename(self.home / "removed")
        self.addCleanup(removed.rename, package)
        self.assertIn("the decoy ran", built.attempt(*start, cwd=self.home, env=self.env).stderr)
        decoy.unlink()
        self.assertIn("or install the file", built.attempt(*start, cwd=self.home, env=self.env).stderr)


class Wheels(Installation):
    """The virtual environment is never activated."""

    python: Path

    @classmethod
    def setUpClass(cls) -> None:
        if find_spec("pip") is None:
            raise unittest.SkipTest("pip is unavailable")
        cls.create_home()
        # Copying pip into the environment would take longer than any test.
        cls.output(sys.executable, "-m", "venv", "--without-pip", "venv")
        cls.commands = cls.home / "venv/bin"
        cls.python = cls.commands / "python"
        install = (sys.executable, "-m", "pip", "--python", cls.python, "install", "--no-compile")
        pins = built.ROOT / "clients/python/requirements-dev.txt"
        libraries = built.attempt(
            *install, "--constraint", pins, "httptools", "httpx", "pydantic", "pytest", "fastapi", env=cls.env
        )
        if libraries.returncode != 0:
            raise unittest.SkipTest(f"the libraries of the client are unavailable: {libraries.stderr}")
        cls.output(*install, "--no-index", built.programs("wheel"), built.client("python"))

    def test_the_commands_are_the_programs_themselves(self) -> None:
        self.check_programs()

    def test_a_seed_replays(self) -> None:
        self.check_replay()

    def test_a_node_stops_cleanly_on_sigterm(self) -> None:
        self.check_sigterm()

    def test_a_pytest_advances_the_clock_and_receives_a_webhook(self) -> None:
        test = shutil.copy(PROJECT / "test_reminder.py", self.home)
        self.assertIn("1 passed", self.output(self.python, "-m", "pytest", test))

    def test_the_example_service_passes_its_test(self) -> None:
        example = shutil.copytree(built.ROOT / "clients/python/example", self.home / "example")
        self.assertIn("1 passed", self.output(self.python, "-m", "pytest", example))

    def test_the_fixture_tries_the_variable_then_the_package_then_the_path(self) -> None:
        (package,) = self.home.glob("venv/lib/*/site-packages/chronon_bin-*.dist-info")
        script = "from chronon.testing import DevNode; DevNode().close()"
        self.check_search_order(package, self.python, "-c", script)

    def test_no_wheel_asks_a_registry_for_a_chronon_package(self) -> None:
        for wheel in (built.programs("wheel"), built.client("python")):
            with zipfile.ZipFile(wheel) as archive:
                (name,) = [name for name in archive.namelist() if name.endswith("/METADATA")]
                requirements = message_from_bytes(archive.read(name)).get_all("Requires-Dist", [])
            self.assertNotIn("chronon", " ".join(requirements))


class NpmPackages(Installation):
    package: Path

    @classmethod
    def setUpClass(cls) -> None:
        cls.create_home("node", "npm")
        if int(cls.output("node", "-p", "process.versions.node.split('.')[0]")) < 26:
            raise unittest.SkipTest("the client needs Node.js 26 or later")
        (cls.home / "package.json").write_text("{}")
        flags = ("--offline", "--ignore-scripts", "--no-audit", "--no-update-notifier", "--cache=cache")
        cls.output("npm", "install", *flags, built.programs("npm"), built.client("typescript"))
        cls.commands = cls.home / "node_modules/.bin"
        (cls.package,) = cls.home.glob("node_modules/chronon-bin-*")

    def test_the_commands_are_the_programs_themselves(self) -> None:
        self.check_programs()

    def test_a_seed_replays(self) -> None:
        self.check_replay()

    def test_a_node_stops_cleanly_on_sigterm(self) -> None:
        self.check_sigterm()

    def test_a_test_run_from_elsewhere_advances_the_clock_and_receives_a_webhook(self) -> None:
        test = shutil.copy(PROJECT / "reminder.test.mjs", self.home)
        report = built.output("node", "--test-reporter=tap", test, cwd=built.SCRATCH, env=self.env)
        self.assertIn("# pass 1\n", report)

    def test_the_fixture_tries_the_variable_then_the_package_then_the_path(self) -> None:
        script = "require('chronon-client/testing').startNode().then((node) => node.stop())"
        self.check_search_order(self.package, "node", "-e", script)

    def test_no_package_asks_a_registry_for_anything(self) -> None:
        for package in (self.package, self.home / "node_modules/chronon-client"):
            manifest = json.loads((package / "package.json").read_text())
            for field in ("dependencies", "optionalDependencies"):
                self.assertNotIn(field, manifest)
            # npm installs a peer unless it is optional.
            for peer in manifest.get("peerDependencies", {}):
                self.assertTrue(manifest["peerDependenciesMeta"][peer]["optional"], peer)


class Archive(Installation):
    @classmethod
    def setUpClass(cls) -> None:
        cls.create_home("tar", "gzip")
        archive = built.programs("archive")
        cls.output("tar", "-xzf", archive)
        cls.commands = cls.home / archive.name.removesuffix(".tar.gz") / "bin"

    def test_the_commands_are_the_programs_themselves(self) -> None:
        self.check_programs()

    def test_it_has_man_pages_completions_and_documents(self) -> None:
        for name, text in {
            "share/man/man1/chronon.1": ".TH",
            "share/man/man1/chronon-sim.1": ".TH",
            "completions/chronon.bash": "complete -F",
            "completions/chronon.fish": "complete -c",
            "completions/_chronon": "#compdef",
            "README.md": "Chronon",
            "CHANGELOG.md": "0.2.0",
            "LICENSE-APACHE": "Apache License",
            "LICENSE-MIT": "Permission",
        }.items():
            self.assertIn(text, (self.commands.parent / name).read_text(), name)
