"""A cluster whose nodes all have an HTTP gateway, and the definition of an index."""

import json
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass
from itertools import batched
from pathlib import Path
from socket import SOCK_DGRAM
from tempfile import mkdtemp

from clusters import LOOPBACK, Failure, Node, NodeCluster, free_ports
from http_api import DEADLINE_SECONDS, Gateways

PARTITIONS = 16
PATIENCE_SECONDS = 300
BATCH_OPERATIONS = 100
# The exit codes of `atoll` for an unavailable cluster, and for a timeout or an unknown outcome.
TRANSIENT = (4, 5)


@dataclass(frozen=True)
class Index:
    """Each field is `PATH:TYPE`."""

    name: str
    fields: tuple[str, ...]
    key_prefix: str = ""
    is_sparse: bool = False
    is_per_group: bool = False

    def command(self, keyspace: str) -> list[str]:
        """The arguments of `atoll` that create it."""
        words = ["index", "create", self.name, "-k", keyspace]
        words += [f"--field={field}" for field in self.fields]
        words += [f"--key-prefix={self.key_prefix}"] if self.key_prefix else []
        return words + ["--sparse"] * self.is_sparse + ["--per-group"] * self.is_per_group


class IndexedCluster(NodeCluster):
    poll_seconds = 1

    def __init__(self, program: Path, folder: Path) -> None:
        super().__init__(program, folder, PATIENCE_SECONDS)
        self.urls: dict[Node, str] = {}
        self.password = ""

    def launch(self, sizes: Mapping[str, int]) -> None:
        """Starts this many nodes in each datacenter, which has up to three replicas."""
        for dc, size in sizes.items():
            for _ in range(size):
                self.new_node(dc)
        self.found(PARTITIONS, {dc: min(size, 3) for dc, size in sizes.items()})
        self.open_gateways(self.nodes)
        self.start(self.nodes, "--new-cluster")
        self.wait_healthy()
        self.wait_finalized()
        self.password = self.report("password", "create", "client")["password"]

    def new_node(self, dc: str) -> Node:
        name = f"{dc}-{1 + sum(node.dc == dc for node in self.nodes)}"
        return self.add(Node(dc, "a", name, free_ports(1, SOCK_DGRAM)[0]))

    def open_gateways(self, nodes: list[Node]) -> None:
        for node, port in zip(nodes, free_ports(len(nodes)), strict=True):
            self.configure(node, f'[gateway]\nhttp = "{LOOPBACK}:{port}"\n')
            self.urls[node] = f"http://{LOOPBACK}:{port}"

    def gateways(self, seconds: int = DEADLINE_SECONDS) -> closing[Gateways]:
        """A client that sends each request, and so each page, to another node."""
        return closing(Gateways(list(self.urls.values()), self.password, seconds))

    def repeat(self, *args: str) -> None:
        """Runs an idempotent command, and retries it after transient failures."""
        done: list[subprocess.CompletedProcess[str]] = []

        def has_ended() -> bool:
            done.append(self.run(*args))
            return done[-1].returncode not in TRANSIENT

        self.until(f"atoll {' '.join(args)}", has_ended)
        if done[-1].returncode:
            raise Failure(f"{done[-1].args}: exit code {done[-1].returncode}\n{done[-1].stderr}")

    def create_keyspace(self, name: str, *options: str) -> None:
        """Creates a keyspace that groups by `/`, and waits until all gateways serve it."""
        self.atoll("keyspace", "create", name, "--group-by", "/", *options)
        self.wait_served(name)

    def wait_served(self, keyspace: str) -> None:
        path = f"{keyspace}/scan"
        with self.gateways() as api:
            self.until(keyspace, lambda: all(api.send("GET", path, limit=1) for _ in self.urls))

    def write(self, keyspace: str, values: Mapping[str, str | None]) -> None:
        """Sets the values on all replicas. `None` deletes a key."""
        operations = (
            {"op": "delete", "key": key}
            if value is None
            else {"op": "set", "key": key, "value": value}
            for key, value in values.items()
        )
        with self.gateways() as api:
            for batch in batched(operations, BATCH_OPERATIONS, strict=False):
                body = json.dumps({"operations": batch})
                reply = api.send("POST", f"{keyspace}/batch", body, level="ALL")
                if errors := [result for result in reply["results"] if "error" in result]:
                    raise Failure(f"{keyspace}: {len(errors)} writes failed: {errors[0]}")


@contextmanager
def workspace() -> Iterator[Path]:
    """A temporary folder. It is kept after a failure, with the logs and the data of all nodes."""
    # The servers must also be stopped after SIGTERM.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    folder = Path(mkdtemp(prefix="atoll-indexes-"))
    try:
        yield folder
    except BaseException:
        print(f"the logs and the data are in {folder}", file=sys.stderr)
        raise
    shutil.rmtree(folder)
