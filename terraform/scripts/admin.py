"""Runs `atoll` on a node as an administrator.

The certificate is made here, where the CA is, and is valid for a day. It reaches the node through the standard input of a
shell, and is gone from there when the command ends.
"""
import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import remote
from cluster import DEADLINE, fail, with_timeout
from health import Json, Status
from relay import LOST, write_all

SETUP_SECONDS_MAX = 60  # if it took no longer, there never was one

PROFILE = """cluster = "{cluster}"
seeds = {seeds}
dc = "{dc}"
ca = "ca.crt"
certificate = "{name}.crt"
key = "{name}.key"
admin_certificate = "{name}.crt"
admin_key = "{name}.key"
"""


class Admin:
    def __init__(self, certs: Path, name: str, nodes: dict[str, Json], status: Status):
        """Commands run on the node that reported `status`. The audit log records them under `name`."""
        self.certs, self.name, self.cluster = certs, name, status.cluster
        self.shell, dc = with_timeout(nodes[status.observer]["shell"]), nodes[status.observer]["dc"]
        running = sorted(filter(status.is_up, nodes), key=lambda node: (node != status.observer, nodes[node]["dc"] != dc))
        seeds = [status.nodes[node]["address"] for node in running[:3] or [status.observer]]
        self.profile = PROFILE.format(cluster=self.cluster, seeds=json.dumps(seeds), dc=dc, name=name)

    def attach(self, words: Sequence[str]) -> int:
        """Runs `atoll WORDS…` once, with this process's standard input and output. Returns its exit code."""
        source = sys.stdin.fileno() if sys.stdin else None  # a closed input is empty
        return remote.run(self.shell, ["atoll", *words], self._files(), source, show)

    def atoll(self, *words: str) -> bool:
        """Whether `atoll WORDS…` succeeds. The operator sees what it says. It must be one that can be repeated: tunnels of
        AWS end after an hour."""
        while True:
            began = time.monotonic()
            code = self._run(words, show)
            if code != LOST or time.monotonic() - began < SETUP_SECONDS_MAX:
                return code == 0
            print("the connection was lost: connecting again", flush=True)

    def read(self, *words: str) -> Any:
        """What `atoll WORDS…` says as JSON."""
        output = bytearray()
        if self._run([*words, "--output=json"], output.extend) != 0:
            fail(f"`atoll {' '.join(words)}` failed, as it says above. Run this again once that is repaired")
        return json.loads(output)

    def _run(self, words: Sequence[str], sink: remote.Sink) -> int:
        return remote.run(self.shell, ["atoll", *words, DEADLINE], self._files(), None, sink)

    def _files(self) -> dict[str, bytes]:
        """The profile and a new certificate, by file name."""
        with tempfile.TemporaryDirectory() as folder:
            issue = ["atoll", "cert", "admin", self.name, "--cluster", self.cluster, "--days", "1"]
            issued = subprocess.run([*issue, "--ca-dir", self.certs, "--out", folder], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
            if issued.returncode != 0:
                fail("no certificate for an administrator was made, as it says above; `--certs` is the folder of the CA")
            Path(folder, "client.toml").write_text(self.profile)
            roots = filter(Path.exists, [self.certs / "ca.crt", self.certs / "node-ca.crt"])
            return {file.name: file.read_bytes() for file in [*Path(folder).iterdir(), *roots]}


def show(output: bytes) -> None:
    write_all(sys.stdout.fileno(), output)
