"""Three nodes. Their public addresses are relays, and they reach each other at local addresses."""

import signal
import socket
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "benches"))

from clusters import Node, NodeCluster
from relays import HOST, Loss, TcpRelay, UdpRelay, bind

PATIENCE_SECONDS = 60
NAMES = ("eu-1", "eu-2", "eu-3")
KINDS = ("siblings", "merged", "serial")


def eventually[T](check: Callable[[], T]) -> T:
    """Repeat check until its assertions hold."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while time.monotonic() < deadline:
        try:
            return check()
        except AssertionError:
            time.sleep(0.2)  # bounded poll: PATIENCE_SECONDS
    return check()


class Cluster(NodeCluster):
    """It has one keyspace of each kind, named after it."""

    def __init__(self, atoll: Path, folder: Path, cleanup: ExitStack) -> None:
        super().__init__(atoll, folder, PATIENCE_SECONDS)
        cleanup.callback(self.close)
        self.loss = Loss()
        with ExitStack() as reserved:
            kinds = [socket.SOCK_DGRAM, socket.SOCK_STREAM]
            quic, http = ([reserved.enter_context(bind(kind)) for _ in NAMES] for kind in kinds)
            http_ports = [bound.getsockname()[1] for bound in http]
            self.urls = [f"http://{HOST}:{port}" for port in http_ports]
            self.relayed_urls = [TcpRelay(port, self.loss).url for port in http_ports]
            for name, bound in zip(NAMES, quic, strict=True):
                port = bound.getsockname()[1]
                relay = UdpRelay(port, self.loss).address
                bound.close()
                self.add(Node("eu", name, name, port, relay=relay))
            for node, port in zip(self.found(16, {"eu": 3}), http_ports, strict=True):
                self.configure(node, f'[gateway]\nhttp = "{HOST}:{port}"\n')
        self.use_client('dc = "eu"\ndeadline = "10s"')
        self.start(self.nodes, "--new-cluster")
        self.wait_healthy()
        created = eventually(lambda: self.report("password", "create", "client"))
        self.password: str = created["password"]
        for kind in KINDS:
            self.create_keyspace(kind, kind)
        self.create_keyspace("serial", "stock")

    def create_keyspace(self, kind: str, name: str, options: str = "") -> None:
        eventually(lambda: self.cli(f"keyspace create {name} --kind {kind} --group-by / {options}"))
        eventually(lambda: self.cli(f"set ready yes -k {name} --level ALL"))

    def restart(self, node: Node) -> None:
        """Stop the node gracefully, start it, and wait until the cluster is healthy."""

        def start() -> None:
            # It ends at once if a client has taken its port meanwhile.
            if node not in self.running or self.running[node].poll() is not None:
                self.start([node])
            self.cli("status --check")

        assert self.kill([node], signal.SIGTERM) == [0], self.log(node.name).read_text()
        eventually(start)

    def cli(self, arguments: str) -> str:
        return self.atoll(*arguments.split())
