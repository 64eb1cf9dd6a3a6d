"""A cluster of real processes in a private network namespace, and its resource use."""

import os
import re
import subprocess
import sys
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from clusters import Command, Node, NodeCluster, cpu_seconds, note

# The namespace is private, so every port is free.
FIRST_PORT = 10_000
# That of Ethernet. With the default of 65,536, path MTU probes dominate a short connection.
MTU = 1500
RACKS = "abc"
DEADLINE = "30s"


@dataclass(frozen=True)
class Usage:
    """Elapsed time, the CPU time of all nodes, and the traffic with its IP headers."""

    seconds: float
    cpu: float
    packets: int
    sent: int

    def __sub__(self, old: Usage) -> Usage:
        return Usage(
            self.seconds - old.seconds,
            self.cpu - old.cpu,
            self.packets - old.packets,
            self.sent - old.sent,
        )


def enter_namespace() -> None:
    """Restarts this program in a new network namespace that has only a loopback interface."""
    variable = "SCALE_NAMESPACE_PID"
    if os.environ.get(variable) != str(os.getpid()):
        os.environ[variable] = str(os.getpid())
        os.execvp("unshare", ["unshare", "--net", "--map-root-user", sys.executable, *sys.argv])
    subprocess.run(["ip", "link", "set", "lo", "up", "mtu", str(MTU)], check=True)


def repeated(option: str, values: Iterable[str]) -> list[str]:
    """`option` before each value."""
    return [word for value in values for word in (option, value)]


class Cluster(NodeCluster):
    """Nodes in three racks per datacenter. QUIC and HTTP use the same port number."""

    # Polls cost the nodes CPU time and traffic.
    poll_seconds = 1
    first_port = FIRST_PORT

    def declare_founders(self, sizes: Mapping[str, int], partitions: int) -> list[Node]:
        """Writes the folders of the founders."""
        nodes = [self.declare(dc) for dc, size in sizes.items() for _ in range(size)]
        note(f"{len(nodes)} nodes, {partitions} partitions")
        return self.found(partitions)

    def declare(self, dc: str) -> Node:
        """Chooses the name, rack and port of another node."""
        number = sum(node.dc == dc for node in self.nodes)
        port = self.first_port + len(self.nodes)
        return self.add(Node(dc, RACKS[number % len(RACKS)], f"{dc}-{number + 1:03}", port))

    def atoll(self, *args: str | Path, program: Command = ()) -> str:
        deadline = [] if args[0] == "init" else ["--deadline", DEADLINE]
        return super().atoll(*args, *deadline, program=program)

    def usage(self) -> Usage:
        counters = Path("/proc/net/dev").read_text().split("lo:")[1].split()
        cpu = cpu_seconds(process.pid for process in self.running.values())
        return Usage(time.monotonic(), cpu, int(counters[9]), int(counters[8]))

    def idle(self, seconds: float) -> Usage:
        note(f"measuring the idle cluster for {seconds:.0f} s")
        before = self.usage()
        time.sleep(seconds)
        return self.usage() - before

    def memory(self) -> float:
        """The mean anonymous memory of a node, in MiB."""
        text = "".join(Path(f"/proc/{of.pid}/status").read_text() for of in self.running.values())
        return sum(map(int, re.findall(r"RssAnon:\s*(\d+)", text))) / 1024 / len(self.running)
