"""An S3 server on loopback."""

import http.client
import json
import os
from contextlib import ExitStack, closing

from children import scratch, spawn
from launcher import ENVIRONMENT
from ports import HOST, reserve_port
from waiting import until

BUCKET = "chronon"
KEY = "test-key"
SECRET = "test-secret"


class Store:
    def __init__(self, clean_up):
        resources = ExitStack()
        clean_up(resources.close)
        self.resources = resources
        self.folder = resources.enter_context(scratch())
        servers = ["master", "volume", "filer", "s3"]
        self.ports = {f"{name}.port{kind}": reserve_port() for name in servers for kind in ["", ".grpc"]}
        credentials = [{"accessKey": KEY, "secretKey": SECRET}]
        identity = {"name": "test", "credentials": credentials, "actions": ["Admin", "Read", "Write", "List"]}
        (self.folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
        self.environment = ENVIRONMENT | {
            "AWS_ACCESS_KEY_ID": KEY,
            "AWS_SECRET_ACCESS_KEY": SECRET,
            "AWS_ENDPOINT_URL": f"http://{HOST}:{self.ports['s3.port']}",
        }
        self.start()

    def start(self):
        command = ["weed", "server", f"-dir={self.folder}", f"-ip={HOST}", f"-ip.bind={HOST}", "-s3"]
        command += [f"-{flag}={port}" for flag, port in self.ports.items()]
        command += [f"-s3.config={self.folder}/s3.json", "-s3.port.iceberg=0", "-master.telemetry=false"]
        command += ["-master.electionTimeout=1s", "-volume.max=0", "-master.volumeSizeLimitMB=1024"]
        command += [f"-{name}.localSocket={self.folder}/{name}.sock" for name in ["filer", "s3"]]
        with (self.folder / "log").open("ab") as log:
            environment = {"PATH": os.environ["PATH"], "HOME": str(self.folder)}
            self.process = spawn(command, env=environment, cwd=self.folder, stdout=log, stderr=log)
        self.resources.callback(self.process.wait)
        self.resources.callback(self.process.kill)
        until(lambda: self.request("s3", "GET", "/status")[0] == 200, "the S3 server answers", 120, 0.2)
        self.request("filer", "POST", f"/buckets/{BUCKET}/")

    def kill(self):
        self.process.kill()
        self.process.wait()

    def sizes(self, path):
        """Returns the size of each object under a prefix, by its key."""
        status, body = self.request("filer", "GET", f"/buckets/{BUCKET}/{path}/?limit=100000")
        sizes = {}
        for entry in (json.loads(body)["Entries"] or []) if status == 200 else []:
            key = entry["FullPath"].removeprefix(f"/buckets/{BUCKET}/")
            is_folder = entry["Mode"] >> 31
            sizes |= self.sizes(key) if is_folder else {key: entry["FileSize"]}
        return sizes

    def put(self, key, body):
        status, answer = self.request("filer", "PUT", f"/buckets/{BUCKET}/{key}", body)
        assert status == 201, (status, answer)

    def request(self, server, method, path, body=None):
        assert self.process.poll() is None, (self.folder / "log").read_text()[-4000:]
        with closing(
            http.client.HTTPConnection(HOST, self.ports[f"{server}.port"], timeout=60)
        ) as connection:
            try:
                connection.request(method, path, body, headers={"Accept": "application/json"})
                response = connection.getresponse()
            except ConnectionError:
                return None, b""
            return response.status, response.read()
