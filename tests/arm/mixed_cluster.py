"""Tests a cluster of one x86-64 node and one ARM node, with clients of both architectures.

usage: mixed_cluster.py X86_ATOLL ARM_COMMAND...

1. Each node loses its data and is repaired from the other.
2. Both compress new values, exchange replicas in a move, and agree on serial keys.
3. Both are killed. Each data directory is then opened on the other architecture.
"""

import json
import shutil
import socket
import sys
import tempfile
from collections import defaultdict
from contextlib import closing
from functools import partial
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "benches"))

from clusters import Node, NodeCluster, free_ports

# Each node is named after the architecture on which it starts.
OTHER = {"x86": "arm", "arm": "x86"}
TIMEOUT_SECONDS = 300
# A sorted value file ends with its dictionary's offset, length and hash, and then this text.
SORTED_MAGIC = b"ATOLLSV1"
FOOTER_BYTES = 28


def value_of(key: str, number: int) -> str:
    """Every fourth value is short enough to be stored in a table."""
    lines = 1 if number % 4 == 0 else 100
    return "".join(f"{key} ordered {number * line % 97} crêpes; " for line in range(lines))


class Cluster(NodeCluster):
    """The nodes in one folder, and the values that they must have."""

    poll_seconds = 1

    def __init__(self, folder: Path, programs: dict[str, list[str]]) -> None:
        super().__init__(Path(programs["x86"][0]), folder, TIMEOUT_SECONDS)
        self.programs = programs
        self.architectures = {name: name for name in OTHER}
        self.expected: dict[str, dict[str, str]] = defaultdict(dict)

    def cli(self, line: str, arch: str = "x86") -> str:
        return self.atoll(*line.split(), program=self.programs[arch])

    def node_command(self, node: Node) -> list[str | Path]:
        return [*self.programs[self.architectures[node.name]], *super().node_command(node)[1:]]

    def create(self) -> None:
        for name, port in zip(OTHER, free_ports(2, socket.SOCK_DGRAM), strict=True):
            self.add(Node("eu", name, name, port))
        for node in self.found(16, {"eu": 2}, program=self.programs["arm"]):
            self.configure(node, '[storage]\nmemtable_bytes_max = "8MiB"\n')
        self.start(self.nodes)
        self.wait_healthy()

    def load(self, keyspace: str, count: int) -> None:
        """Writes `count` new keys with each client."""
        expected = self.expected[keyspace]
        for arch in OTHER:
            rows = ""
            for number in range(len(expected), len(expected) + count):
                key = f"clé-{number}"
                expected[key] = value_of(key, number)
                rows += json.dumps({"key": key, "value": expected[key]}) + "\n"
            (self.folder / "rows.jsonl").write_text(rows)
            self.cli(
                f"load rows.jsonl -k {keyspace} --level ALL --concurrency 16 --deadline 30s", arch
            )

    def verify(self, keyspace: str, level: str, arch: str = "x86") -> bool:
        output = self.cli(f"export -k {keyspace} --level {level} --fast --deadline 30s", arch)
        found = {(row["key"], row["value"]) for row in map(json.loads, output.splitlines())}
        wrong = sorted({key for key, _ in found ^ set(self.expected[keyspace].items())})
        assert not wrong, f"{len(wrong)} keys of {keyspace} differ, such as {wrong[:5]}"
        print(f"  {keyspace}: {len(found)} keys are correct at {level}", flush=True)
        return True

    def files(self, node: Node, suffix: str) -> list[bytes]:
        return [
            path.read_bytes() for path in self.home.glob(f"{node.name}/data/storage/*.{suffix}")
        ]

    def check_compressed(self, node: Node) -> bool:
        try:
            footers = [file[-FOOTER_BYTES:] for file in self.files(node, "vlog")]
        except FileNotFoundError as error:
            raise AssertionError(f"{node.name} is still rewriting its values") from error
        assert any(
            footer.endswith(SORTED_MAGIC) and any(footer.removesuffix(SORTED_MAGIC))
            for footer in footers
        ), f"{node.name} has no sorted value file with a dictionary"
        return True

    def count(self) -> None:
        """Increments a serial counter with each client."""
        serial = self.expected["serial"]
        for arch in OTHER:
            serial["counter"] = str(int(serial.get("counter", 0)) + 1)
            total = self.cli("add counter 1 -k serial -o raw --deadline 30s", arch)
            assert total.strip() == serial["counter"], f"the counter is {total}"


def repair(cluster: Cluster) -> None:
    cluster.cli("keyspace create repaired --rf eu=2")
    cluster.load("repaired", 100)
    for node in cluster.nodes:
        cluster.kill([node])
        shutil.rmtree(cluster.home / node.name / "data")
        cluster.start([node])
        cluster.wait_healthy()
        cluster.until("the repair", lambda: cluster.verify("repaired", "ALL"))


def move(cluster: Cluster) -> None:
    cluster.cli("keyspace create moved --rf eu=1 --conflict lww")
    # Each node gets 2 MiB of values. It trains a dictionary on the first half.
    cluster.load("moved", 1000)
    for node in cluster.nodes:
        cluster.until("compression", partial(cluster.check_compressed, node))
    cluster.cli("keyspace alter moved --rf eu=2")


def serial_keys(cluster: Cluster) -> None:
    cluster.cli("keyspace create serial --rf eu=2 --conflict serial")
    cluster.load("serial", 20)
    cluster.count()


def swap_architectures(cluster: Cluster) -> None:
    # These writes are too few to be flushed, so recovery must replay them.
    cluster.load("repaired", 4)
    last_key = list(cluster.expected["repaired"])[-1].encode()
    cluster.kill(cluster.nodes)
    cluster.architectures = OTHER
    for node in cluster.nodes:
        assert any(last_key in log for log in cluster.files(node, "wal")), f"{node.name} has no log"
        assert cluster.files(node, "sst"), f"{node.name} has no table"
        cluster.check_compressed(node)
        cluster.cli(f"storage verify {cluster.home.name}/{node.name}/data", OTHER[node.name])
        # The node runs alone, so that its peer cannot supply what it fails to read.
        cluster.start([node])
        for keyspace in ("repaired", "moved"):
            cluster.until(keyspace, partial(cluster.verify, keyspace, "ONE"))
        cluster.kill([node])
    cluster.start(cluster.nodes)
    cluster.wait_healthy()
    cluster.count()
    cluster.verify("serial", "QUORUM", "arm")


def main() -> None:
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    folder = Path(tempfile.mkdtemp(prefix="atoll-arm-"))
    print(f"After a failure, logs and data remain in {folder}")
    with closing(Cluster(folder, {"x86": sys.argv[1:2], "arm": sys.argv[2:]})) as cluster:
        cluster.create()
        for step in (repair, move, serial_keys, swap_architectures):
            print(step.__name__, flush=True)
            step(cluster)
    shutil.rmtree(folder)
    print("passed")


if __name__ == "__main__":
    main()
