"""Checks that a release refuses a backup of format 2 and changes nothing, but restores one of format 1."""

import http.client
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from children import scratch
from nodes import WAIT_SECONDS_MAX, Cluster, Failure
from waiting import slowdown

TOPIC = "saved"
# The errors of versions 0.1.0 and 0.2.0 for a file, and for the header record in a stream.
FILE_ERRORS = ("it is no backup, or one of another version", "or has an unsupported version")
STREAM_ERRORS = ("record 0 says nothing", "record 0 of the backup is empty or of an unknown kind")


def check_backup_formats(old: Path, new: Path, has_http_restore: bool) -> None:
    with scratch() as folder:
        first = folder / "format-1"
        second = folder / "format-2"
        with single_node(new, {}) as source:
            source.ask("topic", "create", TOPIC)
            source.retry("publish", TOPIC, "payload", "--id=kept", "--in=1h")
            source.ask("cluster", "backup", str(first), "--backup-format=1")
            source.ask("cluster", "backup", str(second))
        if not second.read_bytes().startswith(b"chronon backup 2\n"):
            raise Failure("the new build has not written format 2")

        with single_node(old, {"CHRONON_HTTP_API": "true"} if has_http_restore else {}) as target:
            topics = target.retry("topic", "list")
            expect_error("the old command line", restore_error(target, old, second), FILE_ERRORS)
            expect_error("the old node over gRPC", restore_error(target, new, second), STREAM_ERRORS)
            if has_http_restore:
                expect_error("the old node over HTTP", upload_error(target, second), FILE_ERRORS)
            if (found := target.retry("topic", "list")) != topics:
                raise Failure(f"refused restores have changed the topics from {topics} to {found}")
            # This shows that only the format was at fault. A restore also fails if its topic exists.
            restored = target.ask("cluster", "restore", str(first))
            if (restored["topics"], restored["events"]) != (1, 1):
                raise Failure(f"format 1 has one topic and one event, but the release restored {restored}")
    print("the release refuses backup format 2, and restores format 1")


@contextmanager
def single_node(program: Path, env: dict[str, str]) -> Iterator[Cluster]:
    with scratch() as folder, Cluster(program, folder, 1, env) as cluster:
        cluster.format("--voters=1")
        cluster.start_all()
        yield cluster


def restore_error(cluster: Cluster, client: Path, file: Path) -> str:
    done = subprocess.run(
        [client, "cluster", "restore", file],
        env=cluster.client_env,
        capture_output=True,
        text=True,
        timeout=WAIT_SECONDS_MAX * slowdown(),
        check=False,
    )
    if done.returncode <= 0:
        raise Failure(f"{client} restored format 2 with status {done.returncode}: {done.stdout}{done.stderr}")
    return done.stderr


def upload_error(cluster: Cluster, file: Path) -> str:
    connection = http.client.HTTPConnection(cluster.nodes[1].address("http"), timeout=WAIT_SECONDS_MAX)
    with closing(connection):
        headers = {"Content-Type": "application/octet-stream"}
        connection.request("POST", "/v1/restore", file.read_bytes(), headers)
        response = connection.getresponse()
        body = response.read().decode()
    if response.status != 400:
        raise Failure(f"an upload of format 2 got status {response.status}: {body}")
    return body


def expect_error(reader: str, error: str, known: tuple[str, ...]) -> None:
    if not any(text in error for text in known):
        raise Failure(f"{reader} has refused format 2 for another reason than its format: {error}")
