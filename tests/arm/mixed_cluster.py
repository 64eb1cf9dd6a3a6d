"""Tests a cluster of one x86-64 node and one ARM node, with clients of both architectures.

usage: mixed_cluster.py X86_ATOLL ARM_COMMAND...

1. Each node loses its data and is repaired from the other.
2. Both compress new values, exchange replicas in a move, and agree on serial keys.
3. Both are killed. Each data directory is then opened on the other architecture.
"""

import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path

# Each node is named after the architecture on which it starts.
OTHER = {"x86": "arm", "arm": "x86"}
TIMEOUT_SECONDS = 300
# A sorted value file ends with its dictionary's offset, length and hash, and then this text.
SORTED_MAGIC = b"ATOLLSV1"
FOOTER_BYTES = 28


def free_ports() -> list[int]:
    with socket.socket(type=socket.SOCK_DGRAM) as one, socket.socket(type=socket.SOCK_DGRAM) as two:
        one.bind(("127.0.0.1", 0))
        two.bind(("127.0.0.1", 0))
        return [one.getsockname()[1], two.getsockname()[1]]


def value_of(key: str, number: int) -> str:
    """Every fourth value is short enough to be stored in a table."""
    lines = 1 if number % 4 == 0 else 100
    return "".join(f"{key} ordered {number * line % 97} crêpes; " for line in range(lines))


class Cluster:
    """The nodes in one folder, and the values that they must have."""

    def __init__(self, folder: Path, programs: dict[str, list[str]]) -> None:
        self.folder, self.programs = folder, programs
        self.nodes: dict[str, subprocess.Popen[bytes]] = {}
        self.expected: dict[str, dict[str, str]] = defaultdict(dict)
        # An inherited variable could name another cluster.
        self.env = {name: text for name, text in os.environ.items() if "ATOLL_" not in name}
        self.env["ATOLL_PROFILE"] = str(folder / "client.toml")

    def run(self, line: str, arch: str = "x86", stdin: str = "") -> str:
        result = subprocess.run(
            self.programs[arch] + line.split(),
            cwd=self.folder,
            env=self.env,
            input=stdin,
            capture_output=True,
            encoding="utf-8",
            timeout=TIMEOUT_SECONDS,
            check=False,
        )
        assert result.returncode == 0, f"{arch}: {line}: {result.stdout[-2000:]}{result.stderr}"
        return result.stdout

    def until(self, check: Callable[..., object], *arguments: str) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while True:
            assert all(node.poll() is None for node in self.nodes.values()), "a node has exited"
            try:
                check(*arguments)
                return
            except AssertionError:
                if time.monotonic() > deadline:
                    raise
                time.sleep(1)

    def create(self) -> None:
        ports = zip(OTHER, free_ports(), strict=True)
        nodes = " ".join(f"--node eu/{node}/{node}=127.0.0.1:{port}" for node, port in ports)
        self.run(f"init --out . --cluster mixed --partitions 16 {nodes}", "arm")
        for node in OTHER:
            with (self.folder / node / "atoll.toml").open("a") as config:
                config.write('[storage]\nmemtable_bytes_max = "8MiB"\n')
            self.start(node, node)
        self.until(self.run, "status --check")

    def start(self, node: str, arch: str) -> None:
        command = [*self.programs[arch], "node", "--watch-stdin", "--config", f"{node}/atoll.toml"]
        with (self.folder / f"{node}.log").open("a") as log:
            self.nodes[node] = subprocess.Popen(
                command,
                cwd=self.folder,
                env=self.env,
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
            )

    def kill(self, *nodes: str) -> None:
        for node in nodes:
            with self.nodes.pop(node) as process:
                process.kill()

    def load(self, keyspace: str, count: int) -> None:
        """Writes `count` new keys with each client."""
        expected = self.expected[keyspace]
        for arch in OTHER:
            rows = ""
            for number in range(len(expected), len(expected) + count):
                key = f"clé-{number}"
                expected[key] = value_of(key, number)
                rows += json.dumps({"key": key, "value": expected[key]}) + "\n"
            self.run(
                f"load - -k {keyspace} --level ALL --concurrency 16 --deadline 30s", arch, rows
            )

    def verify(self, keyspace: str, level: str, arch: str = "x86") -> None:
        output = self.run(f"export -k {keyspace} --level {level} --fast --deadline 30s", arch)
        found = {(row["key"], row["value"]) for row in map(json.loads, output.splitlines())}
        wrong = sorted({key for key, _ in found ^ set(self.expected[keyspace].items())})
        assert not wrong, f"{len(wrong)} keys of {keyspace} differ, such as {wrong[:5]}"
        print(f"  {keyspace}: {len(found)} keys are correct at {level}", flush=True)

    def files(self, node: str, suffix: str) -> list[bytes]:
        return [path.read_bytes() for path in self.folder.glob(f"{node}/data/storage/*.{suffix}")]

    def check_compressed(self, node: str) -> None:
        try:
            footers = [file[-FOOTER_BYTES:] for file in self.files(node, "vlog")]
        except FileNotFoundError as error:
            raise AssertionError(f"{node} is still rewriting its values") from error
        assert any(
            footer.endswith(SORTED_MAGIC) and any(footer.removesuffix(SORTED_MAGIC))
            for footer in footers
        ), f"{node} has no sorted value file with a dictionary"

    def count(self) -> None:
        """Increments a serial counter with each client."""
        serial = self.expected["serial"]
        for arch in OTHER:
            serial["counter"] = str(int(serial.get("counter", 0)) + 1)
            total = self.run("add counter 1 -k serial -o raw --deadline 30s", arch)
            assert total.strip() == serial["counter"], f"the counter is {total}"


def repair(cluster: Cluster) -> None:
    cluster.run("keyspace create repaired --rf eu=2")
    cluster.load("repaired", 100)
    for node in OTHER:
        cluster.kill(node)
        shutil.rmtree(cluster.folder / node / "data")
        cluster.start(node, node)
        cluster.until(cluster.run, "status --check")
        cluster.until(cluster.verify, "repaired", "ALL")


def move(cluster: Cluster) -> None:
    cluster.run("keyspace create moved --rf eu=1 --conflict lww")
    # Each node gets 2 MiB of values. It trains a dictionary on the first half.
    cluster.load("moved", 1000)
    for node in OTHER:
        cluster.until(cluster.check_compressed, node)
    cluster.run("keyspace alter moved --rf eu=2")


def serial_keys(cluster: Cluster) -> None:
    cluster.run("keyspace create serial --rf eu=2 --conflict serial")
    cluster.load("serial", 20)
    cluster.count()


def swap_architectures(cluster: Cluster) -> None:
    # These writes are too few to be flushed, so recovery must replay them.
    cluster.load("repaired", 4)
    last_key = list(cluster.expected["repaired"])[-1].encode()
    cluster.kill(*OTHER)
    for node, arch in OTHER.items():
        assert any(last_key in log for log in cluster.files(node, "wal")), f"{node} has no log"
        assert cluster.files(node, "sst"), f"{node} has no table"
        cluster.check_compressed(node)
        cluster.run(f"storage verify {node}/data", arch)
        # The node runs alone, so that its peer cannot supply what it fails to read.
        cluster.start(node, arch)
        for keyspace in ("repaired", "moved"):
            cluster.until(cluster.verify, keyspace, "ONE")
        cluster.kill(node)
    for node, arch in OTHER.items():
        cluster.start(node, arch)
    cluster.until(cluster.run, "status --check")
    cluster.count()
    cluster.verify("serial", "QUORUM", "arm")


def main() -> None:
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    folder = Path(tempfile.mkdtemp(prefix="atoll-arm-"))
    print(f"After a failure, logs and data remain in {folder}")
    cluster = Cluster(folder, {"x86": sys.argv[1:2], "arm": sys.argv[2:]})
    try:
        cluster.create()
        for step in (repair, move, serial_keys, swap_architectures):
            print(step.__name__, flush=True)
            step(cluster)
    finally:
        cluster.kill(*cluster.nodes)
    shutil.rmtree(folder)
    print("passed")


if __name__ == "__main__":
    main()
