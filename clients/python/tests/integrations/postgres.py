"""A PostgreSQL server on loopback, from the programs on the PATH."""

import os
import signal
import subprocess

import psycopg
from servers import WAIT_SECONDS_MAX, free_addresses, wait_for

# PostgreSQL refuses to run as root. In a user namespace it has another id, and can still read its files.
AS_USER = ["unshare", "--map-user=65534", "--map-group=65534"] if os.geteuid() == 0 else []


class Postgres:
    def __init__(self, directory):
        self._data = directory / "data"
        self._log = directory / "log"
        self.port = free_addresses(1)[0].partition(":")[2]
        self.variables = {"PGHOST": "127.0.0.1", "PGPORT": self.port, "PGUSER": "test"}
        command = [
            "initdb",
            "-D",
            self._data,
            "-U",
            "test",
            "-A",
            "trust",
            "-E",
            "UTF8",
            "--no-locale",
            "--no-sync",
        ]
        subprocess.run([*AS_USER, *command], check=True, stdout=subprocess.DEVNULL)
        self.start()

    def start(self):
        # Only the process is ever killed, so nothing needs to reach the disk.
        command = ["postgres", "-D", self._data, "-h", "127.0.0.1", "-p", self.port, "-k", "", "-F"]
        with self._log.open("ab") as log:
            self._process = subprocess.Popen([*AS_USER, *command], stderr=log)
        wait_for(self._is_ready)

    def kill(self):
        """Ends all its processes at once. The next start recovers from the log."""
        self._process.send_signal(signal.SIGQUIT)
        self._process.wait(WAIT_SECONDS_MAX)

    def query(self, statement, database="postgres"):
        with psycopg.connect(
            host="127.0.0.1", port=self.port, user="test", dbname=database, autocommit=True
        ) as link:
            cursor = link.execute(statement)
            return cursor.fetchall() if cursor.description else None

    def _is_ready(self):
        assert self._process.poll() is None, self._log.read_text()
        try:
            return self.query("select 1")
        except psycopg.OperationalError:
            return False
