"""Runs `atoll` on a node as an administrator.

The certificate is made here, where the CA is, and is valid for a day. It reaches the node through the standard input of a
shell, and is gone from there when the command ends.
"""
import base64
import contextlib
import io
import json
import os
import shlex
import subprocess
import sys
import tarfile
import tempfile
import threading
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from cluster import DEADLINE, fail, with_timeout
from health import Json, Status

LOST = 255  # exit code of `ssh` without a connection
SETUP_SECONDS_MAX = 60  # if it took no longer, there never was one
STARTED = "atoll-started"

PROFILE = """cluster = "{cluster}"
seeds = {seeds}
dc = "{dc}"
ca = "ca.crt"
certificate = "{name}.crt"
key = "{name}.key"
admin_certificate = "{name}.crt"
admin_key = "{name}.key"
"""
SCRIPT = """set -eu
folder=$(mktemp -d -p /dev/shm)
trap 'rm -r "$folder"' EXIT
trap 'exit 1' HUP INT PIPE TERM
base64 -d <<'END' | tar -x -m --no-same-owner -C "$folder"
{files}END
export ATOLL_PROFILE="$folder/client.toml"
{command}; exit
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
        script = SCRIPT.format(files=self._files(), command=f"echo {STARTED}; atoll {shlex.join(words)}")
        reader, writer = os.pipe()
        with subprocess.Popen(self.shell, shell=True, stdin=reader, stdout=subprocess.PIPE, bufsize=0) as shell:
            os.close(reader)
            assert shell.stdout
            with contextlib.suppress(BrokenPipeError):
                write_all(writer, script.encode())
            # A shell reads ahead, so input must wait until it has parsed its last line.
            if f"{STARTED}\n".encode() in shell.stdout:
                threading.Thread(target=forward, args=(sys.stdin.fileno(), writer), daemon=True).start()
                forward(shell.stdout.fileno(), os.dup(sys.stdout.fileno()))
        return shell.returncode

    def atoll(self, *words: str) -> bool:
        """Whether `atoll WORDS…` succeeds. The operator sees what it says. It must be one that can be repeated: tunnels of
        AWS end after an hour."""
        while True:
            began = time.monotonic()
            code = self._run(words).returncode
            if code != LOST or time.monotonic() - began < SETUP_SECONDS_MAX:
                return code == 0
            print("the connection was lost: connecting again", flush=True)

    def read(self, *words: str) -> Any:
        """What `atoll WORDS…` says as JSON."""
        done = self._run([*words, "--output=json"], stdout=subprocess.PIPE)
        if done.returncode != 0:
            fail(f"`atoll {' '.join(words)}` failed, as it says above. Run this again once that is repaired")
        return json.loads(done.stdout)

    def _run(self, words: Sequence[str], **options: Any) -> subprocess.CompletedProcess[str]:
        script = SCRIPT.format(files=self._files(), command=f"atoll {shlex.join(words)} {DEADLINE} </dev/null")
        return subprocess.run(self.shell, shell=True, input=script, text=True, **options)

    def _files(self) -> str:
        """The profile and a new certificate, as an archive."""
        with tempfile.TemporaryDirectory() as folder:
            issue = ["atoll", "cert", "admin", self.name, "--cluster", self.cluster, "--days", "1"]
            issued = subprocess.run([*issue, "--ca-dir", self.certs, "--out", folder], stdout=subprocess.DEVNULL)
            if issued.returncode != 0:
                fail("no certificate for an administrator was made, as it says above; `--certs` is the folder of the CA")
            Path(folder, "client.toml").write_text(self.profile)
            archive = io.BytesIO()
            with tarfile.open(fileobj=archive, mode="w", dereference=True) as files:
                files.add(folder, ".")
                files.add(self.certs / "ca.crt", "ca.crt")
                if (self.certs / "node-ca.crt").exists():
                    files.add(self.certs / "node-ca.crt", "node-ca.crt")
        return base64.encodebytes(archive.getvalue()).decode()


def forward(source: int, target: int) -> None:
    """Copies between file descriptors until either ends, and closes `target`."""
    try:
        with contextlib.suppress(BrokenPipeError):
            while chunk := os.read(source, 1 << 16):
                write_all(target, chunk)
    finally:
        os.close(target)


def write_all(target: int, data: bytes) -> None:
    while data:
        data = data[os.write(target, data):]
