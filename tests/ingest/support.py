"""Runs commands, and reads the events and metrics of a node."""

import json
import subprocess

import nodes
from api_client import escaped
from children import scratch, spawn


def run(*arguments, stdin=b"", **variables):
    """Returns the exit status, the JSON answer if there is one, and the standard error."""
    done = subprocess.run(
        [nodes.BINARY, "--json", *arguments],
        env=nodes.ENVIRONMENT | variables,
        input=stdin,
        capture_output=True,
        timeout=nodes.WAIT_SECONDS_MAX,
        check=False,
    )
    return done.returncode, json.loads(done.stdout or "null"), done.stderr.decode()


def start(test, *arguments):
    """Starts a command that the test's clean-up kills."""
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    command = [nodes.BINARY, "--json", *arguments]
    process = test.enterContext(spawn(command, env=nodes.ENVIRONMENT, **pipes))
    test.addCleanup(process.kill)
    return process


def counts(accepted=0, duplicates=0, refused=0):
    return {"accepted": accepted, "duplicates": duplicates, "refused": refused}


def folder(test):
    return test.enterContext(scratch())


def event(api, topic, id):
    """Returns an event, or None if the topic does not have it."""
    response = api.send("GET", f"/v1/topics/{topic}/events/{escaped(str(id))}")
    return response.json if response.status == 200 else None


def metrics(node):
    """Returns the value of each series."""
    lines = node.api.exchange("GET", "/metrics").body.decode().splitlines()
    series = (line.rpartition(" ") for line in lines if not line.startswith("#"))
    return {name: float(value) for name, _, value in series}
