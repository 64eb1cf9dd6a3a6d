"""Three nodes. Their public addresses are relays, and they reach each other at local addresses."""

import json
import socket
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import TypeVar

from relays import HOST, Loss, TcpRelay, UdpRelay, bind

T = TypeVar("T")

PATIENCE_SECONDS = 60
KINDS = ("siblings", "merged", "serial")

TOPOLOGY = """
cluster = "conformance"
partitions = 16
dc = [{ name = "eu", replication_factor = 3 }]
"""
MEMBER = """
[[node]]
id = "{name}"
dc = "eu"
rack = "{name}"
address = "{public}"
local_address = "{quic}"
"""
CONFIG = """
node = {{ id = "{name}", dc = "eu", rack = "{name}", data_dir = "{name}", topology = "all.toml" }}
tls = {{ ca = "certs/ca.crt", certificate = "certs/{name}.crt", key = "certs/{name}.key" }}
listen.quic = "{quic}"
gateway.http = "{http}"
"""
PROFILE = """
cluster = "conformance"
seeds = {seeds}
dc = "eu"
deadline = "10s"
ca = "certs/ca.crt"
certificate = "certs/client.crt"
key = "certs/client.key"
admin_certificate = "certs/admin.crt"
admin_key = "certs/admin.key"
"""


def eventually(check: Callable[[], T]) -> T:
    """Repeat check until its assertions hold."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while time.monotonic() < deadline:
        try:
            return check()
        except AssertionError:
            time.sleep(0.2)  # bounded poll: PATIENCE_SECONDS
    return check()


class Node:
    def __init__(self, name: str, loss: Loss) -> None:
        self.name = name
        self.reserved = [bind(socket.SOCK_DGRAM), bind(socket.SOCK_STREAM)]
        quic, http = (bound.getsockname()[1] for bound in self.reserved)
        self.quic, self.http = f"{HOST}:{quic}", f"{HOST}:{http}"
        self.public, self.relayed_url = UdpRelay(quic, loss).address, TcpRelay(http, loss).url

    def start(self, atoll: Path, folder: Path, cleanup: ExitStack) -> None:
        config = folder / f"{self.name}.toml"
        config.write_text(CONFIG.format(**vars(self)))
        for bound in self.reserved:
            bound.close()
        self.command = [atoll, "node", "--config", config, "--watch-stdin"]
        self.log, self.cleanup = config.with_suffix(".log"), cleanup
        self.spawn("--new-cluster")

    def spawn(self, *options: str) -> None:
        command = [*self.command, *options]
        with self.log.open("a") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log)
        self.cleanup.callback(self.cleanup.enter_context(self.process).kill)


class Cluster:
    """It has one keyspace of each kind, named after it."""

    def __init__(self, atoll: Path, folder: Path, cleanup: ExitStack) -> None:
        self.atoll, self.folder, self.loss = atoll, folder, Loss()
        self.nodes = [Node(f"eu-{number}", self.loss) for number in (1, 2, 3)]
        members = "".join(MEMBER.format(**vars(node)) for node in self.nodes)
        (folder / "all.toml").write_text(TOPOLOGY + members)
        self.profile = folder / "client.toml"
        self.profile.write_text(PROFILE.format(seeds=[node.public for node in self.nodes]))
        self.cli("cert all --topology all.toml")
        for node in self.nodes:
            node.start(atoll, folder, cleanup)
        self.wait_until_healthy()
        created = eventually(lambda: self.cli("password create client -o json"))
        self.password: str = json.loads(created)["password"]
        for kind in KINDS:
            self.create_keyspace(kind, kind)

    def create_keyspace(self, kind: str, name: str) -> None:
        eventually(lambda: self.cli(f"keyspace create {name} --kind {kind} --group-by /"))
        eventually(lambda: self.cli(f"set ready yes -k {name} --level ALL"))

    def wait_until_healthy(self) -> None:
        eventually(lambda: self.cli("status --check"))

    def restart(self, node: Node) -> None:
        """Stop the node gracefully, start it, and wait until the cluster is healthy."""

        def start() -> None:
            # It ends at once if a client has taken its port meanwhile.
            if node.process.poll() is not None:
                node.spawn()
            self.cli("status --check")

        node.process.terminate()
        assert node.process.wait(PATIENCE_SECONDS) == 0, node.log.read_text()
        eventually(start)

    def cli(self, arguments: str) -> str:
        ended = subprocess.run(
            [self.atoll, *arguments.split()],
            cwd=self.folder,
            env={"ATOLL_PROFILE": str(self.profile)},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
        )
        assert ended.returncode == 0, ended
        return ended.stdout
