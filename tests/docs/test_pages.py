"""Runs the commands of the README and the manual as printed, and checks links and generated pages.

usage: test_pages.py BIN_DIR [unittest arguments]

BIN_DIR holds `chronon` and `chronon-sim`. All `sh` blocks of a page run in one bash, in a directory
that has only a link to scenarios/, and every command must succeed. A `text` block that directly follows an
`sh` block is its standard output; `matches` has the rules. Blocks of other languages do not run, so commands
that need further machines, programs or minutes are marked `bash`.

Two things differ from a reader's shell. The commands in SKIPPED do not run. And `cargo` is a shim that
starts the built simulator and limits its swarm to two seeds.

The pages use fixed loopback ports, so the test moves into a private network namespace. Where the system
allows none, it first checks that the ports are free.
"""

import contextlib
import difflib
import fcntl
import functools
import os
import re
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import time
import unittest
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import unquote

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))

import generate
from references import help_text
from waiting import slowdown

ROOT = Path(__file__).resolve().parents[2]
# `./check` runs this test, and an installation would rebuild the workspace.
SKIPPED = ("./check", "cargo install --locked --path .", "cargo install --locked --path sim")
LINKS = {"scenarios": ROOT / "scenarios"}
SIZES_MAX = {"README.md": 6_000, "ARCHITECTURE.md": 12_000}
PAGE_SECONDS_MAX = 90
EXIT_SECONDS_MAX = 15
# The ports that pages may use: a receiver's, and those of up to five nodes.
PORTS = (8000, *(base + node for base in (8080, 9000, 9100, 9200) for node in range(5)))
# These need the client packages, so test_client_pages.py runs them.
CLIENT_PAGES = ("docs/clients/python-and-typescript.md", "docs/guides/jobs.md", "docs/guides/tasks.md")
WRITTEN_PAGES_MAX = 48
WRITTEN_WORDS_MAX = 60_000
SOURCE_SUFFIXES = {".rs", ".proto", ".py", ".js", ".html", ".toml", ".yaml", ".yml", ".service", ".md", ""}

CARGO_SHIM = """#!/bin/sh
if [ "$*" = "run --release -p chronon-sim -- swarm" ]; then
  exec chronon-sim swarm --start 4 --seeds 2
fi
echo "the cargo shim of tests/docs/test_pages.py does not know: cargo $*" >&2
exit 1
"""
FENCE = re.compile(r"^ *```(\w*)\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)
# Parts of the output that differ between runs. Times in occurrence ids have no trailing zeros.
VARYING = (r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{1,3})?Z", r"partition \d+")
# Set in the process that runs inside the namespace.
IN_NAMESPACE = "DOCS_TEST_IN_NAMESPACE"


@dataclass
class Step:
    """An `sh` block, and the output that the page shows for it."""

    line: int
    commands: str
    shown: str | None = None


def steps_of(page: str) -> list[Step]:
    steps: list[Step] = []
    commands_end = None
    for block in FENCE.finditer(page):
        language, body = block.groups()
        if language == "sh":
            lines = [line for line in body.splitlines() if line.split(" #")[0].strip() not in SKIPPED]
            steps.append(Step(page.count("\n", 0, block.start()) + 1, "\n".join(lines)))
        elif language == "text" and commands_end and not page[commands_end : block.start()].strip():
            steps[-1].shown = body
        elif language in ("", "console", "shell"):
            raise ValueError(f"a block needs `sh` if it runs, or `bash` if it cannot:\n{block.group()}")
        commands_end = block.end() if language == "sh" else None
    return steps


def matches(shown: str, printed: str) -> bool:
    """Returns true if `printed` is exactly the output that a page shows, except for the VARYING parts.

    A line `...` stands for any number of lines, and `...` within a line for any text.
    """

    def literal(text: str) -> str:
        parts = re.split(f"({'|'.join(VARYING)})", text)
        return "".join(next((p for p in VARYING if re.fullmatch(p, part)), re.escape(part)) for part in parts)

    lines = [
        r"(?:.*\n)*" if line == "..." else ".*".join(map(literal, line.split("..."))) + r"\n"
        for line in shown.splitlines()
    ]
    return re.fullmatch("".join(lines), printed) is not None


def run_steps(
    steps: list[Step], bin_dir: Path, scratch: Path, links: Mapping[str, Path] = LINKS
) -> str | None:
    """Runs the steps in one shell and returns the problem, if any. Step N prints to `scratch`/N.out."""
    work, shims = scratch / "work", scratch / "shims"
    work.mkdir()
    shims.mkdir()
    for name, target in links.items():
        (work / name).symlink_to(target)
    (shims / "cargo").write_text(CARGO_SHIM)
    (shims / "cargo").chmod(0o755)
    script = ["set -euo pipefail"]
    for index, step in enumerate(steps):
        script += [f"exec > ../{index}.out 2> ../{index}.err", step.commands]
    (scratch / "page.sh").write_text("\n".join(script) + "\n")

    environment = {key: value for key, value in os.environ.items() if not key.startswith("CHRONON_")}
    environment["PATH"] = os.pathsep.join([str(bin_dir), str(shims), os.environ["PATH"]])
    environment["TMPDIR"] = str(scratch)
    environment["CHRONON_CONTEXTS"] = str(scratch / "contexts.toml")
    shell = subprocess.Popen(
        ["bash", "../page.sh"], cwd=work, env=environment, stdin=subprocess.DEVNULL, start_new_session=True
    )
    seconds_max = PAGE_SECONDS_MAX * slowdown()
    try:
        status = shell.wait(seconds_max)
        return f"a command exited with status {status}" if status else None
    except subprocess.TimeoutExpired:
        return f"the page did not finish in {seconds_max} s"
    finally:
        # The shell leads its own process group, which includes the nodes that the page started.
        with contextlib.suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
        shell.wait()


def is_free(port: int) -> bool:
    try:
        socket.create_server(("127.0.0.1", port)).close()
    except OSError:
        return False
    return True


def taken_ports(ports: tuple[int, ...]) -> list[int]:
    """Returns the ports that stay taken. The processes of the previous page may need a moment to exit."""
    deadline = time.monotonic() + EXIT_SECONDS_MAX
    while (taken := [port for port in ports if not is_free(port)]) and time.monotonic() < deadline:
        time.sleep(0.05)
    return taken


class Commands(unittest.TestCase):
    bin_dir: Path

    def test_the_swarm_action_investigates_only_a_failure(self) -> None:
        for node, status, sections in (
            ("true", 12, ["swarm", "shrink", "explain", "replay"]),
            ("./missing", 2, ["swarm"]),
        ):
            with self.subTest(node), tempfile.TemporaryDirectory() as folder:
                out = Path(folder, "the results")
                summary = Path(folder, "summary.md")
                inputs = {
                    "PATH": f"{self.bin_dir}:{os.environ['PATH']}",
                    "GITHUB_STEP_SUMMARY": str(summary),
                    "SWARM_PROGRAM": "chronon-sim exec --workload echo --step-timeout 1m",
                    "SWARM_ARGUMENTS": "--seeds 1",
                    "SWARM_NODE": node,
                    "SWARM_OUT": str(out),
                    "SWARM_SHRINK_FOR": "100ms",
                }
                result = subprocess.run(
                    [sys.executable, ROOT / ".github/actions/swarm/swarm.py"],
                    cwd=folder,
                    env=os.environ | inputs,
                    capture_output=True,
                    timeout=PAGE_SECONDS_MAX * slowdown(),
                    check=False,
                )
                self.assertEqual(result.returncode, status, result)
                self.assertEqual(re.findall(r"(?m)^### (\w+)", summary.read_text()), sections)
                for name in ("shrunk.toml", "failure.html"):
                    self.assertEqual((out / name).exists(), "shrink" in sections, name)

    def run_page(self, name: str, links: Mapping[str, Path] = LINKS) -> None:
        steps = steps_of((ROOT / name).read_text())
        self.assertTrue(any(step.shown for step in steps), f"{name} shows no output to compare")
        self.assertEqual(taken_ports(PORTS), [], f"{name} needs these ports; stop the processes on them")
        # A killed node may still be writing while its directory is removed.
        with tempfile.TemporaryDirectory(prefix="chronon-docs-", ignore_cleanup_errors=True) as folder:
            scratch = Path(folder)
            problem = run_steps(steps, self.bin_dir, scratch, links)
            started = [index for index in range(len(steps)) if (scratch / f"{index}.out").exists()]

            def report(index: int, headline: str) -> str:
                files = [scratch / f"{index}.out", scratch / f"{index}.err", *scratch.glob("work/*.log")]
                tails = [f"--- {file.name}\n{file.read_text(errors='replace')[-2000:]}" for file in files]
                return "\n".join([f"{name}:{steps[index].line}: {headline}", steps[index].commands, *tails])

            if problem:
                self.fail(report(started[-1], problem))
            self.assertEqual(len(started), len(steps), f"the shell of {name} exited early")
            for index, step in enumerate(steps):
                if step.shown and not matches(step.shown, (scratch / f"{index}.out").read_text()):
                    self.fail(report(index, f"the output differs from\n{step.shown}--- commands"))


def written_pages() -> list[str]:
    """Returns the paths of the manual's pages, without the generated ones."""
    pages = (page.relative_to(ROOT).as_posix() for page in ROOT.glob("docs/**/*.md"))
    return sorted(name for name in pages if name not in generate.PAGES and not name.endswith("-api.md"))


def add_page_tests() -> None:
    """Gives `Commands` a test for each page with commands, such as `test_start_first_event`."""
    for name in ("README.md", *written_pages()):
        if name not in CLIENT_PAGES and "```sh\n" in (ROOT / name).read_text():
            test_name = re.sub(r"\W", "_", name.removeprefix("docs/").removesuffix(".md")).lower()
            setattr(Commands, f"test_{test_name}", functools.partialmethod(Commands.run_page, name))


class References(unittest.TestCase):
    def test_generated_pages_are_current(self) -> None:
        for name in generate.PAGES:
            with self.subTest(name):
                stored = (ROOT / name).read_text().splitlines()
                current = generate.render(name, Commands.bin_dir).splitlines()
                if difference := "\n".join(difflib.unified_diff(stored, current, lineterm="", n=0)):
                    self.fail(f"{name} is out of date; run ./fix\n{difference}")

    def test_each_guarantee_names_its_invariants(self) -> None:
        reference = (ROOT / "docs/reference/invariants.md").read_text()
        known = set(re.findall(r"^\| `(\w+)` \|", reference, re.MULTILINE))
        page = (ROOT / "docs/concepts/guarantees.md").read_text()
        self.assertEqual(set(re.findall(r"`([A-Z][a-z]\w*)`", page)) - known, set())
        guarantees = [text for text in page.split("\n## ")[0].split("\n\n") if "**" in text]
        self.assertGreater(len(guarantees), 5)
        for text in guarantees:
            self.assertEqual(text.count("**"), 2, f"a paragraph has one guarantee:\n{text}")
            self.assertRegex(text, r"Invariants:\s`\w+`|No invariant")

    def test_the_exec_guide_shows_the_example_and_its_tested_fixes(self) -> None:
        guide = (ROOT / "docs/simulator/any-language.md").read_text()
        example = (ROOT / "sim/testbed/exec/libraries/node.py").read_text()
        tests = (ROOT / "sim/testbed/exec/tests/programs/modes.rs").read_text()
        fixes = re.findall(r'_FIX: &str = "(.*)";', tests)
        self.assertEqual(len(fixes), 2)
        for text in (example[example.index("@node.on") :], *fixes):
            self.assertIn(text, guide)

    def test_the_http_page_has_every_error_code(self) -> None:
        source = (ROOT / "src/frontend/http/api/problem.rs").read_text()
        variants = re.findall(r"(\w+),\n", source.split("enum Code {")[1].split("}")[0])
        codes = {re.sub(r"\B([A-Z])", r"_\1", variant).lower() for variant in variants}
        page = (ROOT / "docs/clients/http.md").read_text()
        cells = re.findall(r"^\| \d{3}[^|]*\|([^|]*)", page, re.MULTILINE)
        self.assertEqual(set(re.findall(r"\w+", " ".join(cells))), codes)


def files() -> Iterator[Path]:
    """Yields the project's files, without build output, hidden caches and the records of releases."""
    for folder, subfolders, names in os.walk(ROOT):
        is_compat = Path(folder) == ROOT / "tests/compat"
        subfolders[:] = [
            name
            for name in subfolders
            if name not in ("target", "node_modules", "__pycache__")
            and (not name.startswith(".") or name in (".ci", ".github", ".cargo"))
            and (not is_compat or name == "tools")
        ]
        yield from (Path(folder, name) for name in names)


def links_of(page: str) -> list[str]:
    """Returns the targets of a page's relative links."""
    prose = re.sub(r"`[^`\n]*`", "", FENCE.sub("", page))
    targets = re.findall(r"\]\(([^)\s]+)", prose) + re.findall(r"^\[[^\]]+\]: +(\S+)", prose, re.MULTILINE)
    return [target for target in targets if not re.match(r"[a-z]+:", target)]


def anchors_of(page: str) -> set[str]:
    """Returns the anchors that GitHub gives to a page's headings."""
    anchors: set[str] = set()
    for heading in re.findall(r"^#+ +(.*)", FENCE.sub("", page), re.MULTILINE):
        text = re.sub(r"\]\([^)]*\)", "", heading).strip().lower()
        anchor = first = re.sub(r"[^\w -]", "", text).replace(" ", "-")
        repeats = 0
        while anchor in anchors:
            repeats += 1
            anchor = f"{first}-{repeats}"
        anchors.add(anchor)
    return anchors


class Structure(unittest.TestCase):
    maxDiff = None

    def test_entry_pages_stay_short(self) -> None:
        for name, size_max in SIZES_MAX.items():
            with self.subTest(name):
                self.assertLess((ROOT / name).stat().st_size, size_max, "move details into docs/")

    def test_the_manual_stays_short(self) -> None:
        pages = written_pages()
        self.assertLessEqual(len(pages), WRITTEN_PAGES_MAX)
        self.assertLessEqual(sum(len((ROOT / name).read_text().split()) for name in pages), WRITTEN_WORDS_MAX)

    def test_links_and_anchors_resolve(self) -> None:
        broken = []
        for page in (file for file in files() if file.suffix == ".md"):
            for link in links_of(page.read_text()):
                path, _, anchor = unquote(link).partition("#")
                target = page.parent / path if path else page
                has_headings = target.suffix == ".md" and target.is_file()
                is_anchor_missing = anchor and has_headings and anchor not in anchors_of(target.read_text())
                if not target.exists() or is_anchor_missing:
                    broken.append(f"{page.relative_to(ROOT)}: {link}")
        self.assertEqual(broken, [])

    def test_pages_that_sources_cite_exist(self) -> None:
        cited = {
            (str(file.relative_to(ROOT)), page)
            for file in files()
            if file.suffix in SOURCE_SUFFIXES
            for page in re.findall(r"(?<![\w/])docs/[\w/-]+\.md", file.read_text(errors="replace"))
        }
        self.assertTrue(cited)
        self.assertEqual(sorted(pair for pair in cited if not (ROOT / pair[1]).is_file()), [])

    def test_the_index_lists_every_page(self) -> None:
        manual = ROOT / "docs"
        contents = (manual / "README.md").read_text()
        pages = {page.relative_to(manual).as_posix() for page in manual.rglob("*.md")}
        self.assertEqual(sorted(pages - set(links_of(contents))), ["README.md"])


class Rules(unittest.TestCase):
    """Checks that the checks above can fail."""

    def test_only_times_partitions_and_dots_may_differ(self) -> None:
        shown = "...\na: partition 1, due 2026-01-01T00:00:00.000Z, ...\n"
        line = "a: partition 23, due 2027-02-03T04:05:06.789Z, offset 1\n"
        self.assertTrue(matches(shown, line))
        self.assertTrue(matches(shown, "one\ntwo\n" + line))
        for other in ("", line + "more\n", "b" + line, line.replace("2027", "soon")):
            self.assertFalse(matches(shown, other), other)

    def test_a_failing_command_fails_its_page(self) -> None:
        for commands in ("false\ntrue", "cargo build"):
            with tempfile.TemporaryDirectory() as folder:
                problem = run_steps(steps_of(f"```sh\n{commands}\n```\n"), Path(folder), Path(folder))
            self.assertEqual(problem, "a command exited with status 1")

    def test_a_block_that_would_not_be_checked_is_refused(self) -> None:
        for page in ("```console\n$ true\n```\n", "```\ntrue\n```\n"):
            self.assertRaises(ValueError, steps_of, page)

    def test_both_layouts_of_help_give_the_same_option(self) -> None:
        for gap in ("  ", "\n          "):
            text = f"About\n\nUsage: a\n\nOptions:\n      --in <SPAN>{gap}Not with\n          --at\n"
            self.assertEqual(help_text.parse(text).options, [help_text.Entry("--in <SPAN>", "Not with --at")])

    def test_links_and_headings_in_code_are_ignored(self) -> None:
        page = "# A `b`: c\n## A b c\n```sh\n# d [e](f)\n```\n[`g`](h.md#i) `[j](k)` [l](https://m)\n"
        self.assertEqual(anchors_of(page), {"a-b-c", "a-b-c-1"})
        self.assertEqual(links_of(page), ["h.md#i"])


def enter_network_namespace() -> None:
    """Restarts this script in a network namespace of its own, if the system allows one."""
    if IN_NAMESPACE in os.environ:
        # The same as `ip link set lo up`, which would need iproute2.
        set_flags, up = 0x8914, 0x1
        with socket.socket() as any_socket:
            fcntl.ioctl(any_socket, set_flags, struct.pack("16sH22x", b"lo", up))
        return
    unshare = ["unshare", "--map-root-user", "--net"]
    if shutil.which("unshare") and subprocess.call([*unshare, "true"], stderr=subprocess.DEVNULL) == 0:
        os.execvpe("unshare", [*unshare, sys.executable, *sys.argv], os.environ | {IN_NAMESPACE: "1"})
    print("no private network namespace is available: using this machine's loopback ports", flush=True)


def main(programs: tuple[str, ...] = ("chronon", "chronon-sim")) -> None:
    if len(sys.argv) < 2:
        sys.exit("usage: test_pages.py BIN_DIR [unittest arguments]")
    Commands.bin_dir = Path(sys.argv[1]).resolve()
    for program in programs:
        if not os.access(Commands.bin_dir / program, os.X_OK):
            sys.exit(f"{Commands.bin_dir} has no {program}: run `cargo build --workspace --bins`")
    enter_network_namespace()
    add_page_tests()
    # A timeout from outside unwinds like Ctrl-C, so that `run_steps` stops the page's processes.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]])


if __name__ == "__main__":
    main()
