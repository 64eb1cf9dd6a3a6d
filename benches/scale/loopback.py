"""A cluster of real processes in a private network namespace, and its resource use."""

import json
import os
import re
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

# The namespace is private, so every port is free.
FIRST_PORT = 10_000
# That of Ethernet. With the default of 65,536, path MTU probes dominate a short connection.
MTU = 1500
RACKS = "abc"
DEADLINE = "30s"
PROGRESS_SECONDS = 15

_began = time.monotonic()


class Failure(Exception):
    """The run cannot continue, or its result is wrong."""


@dataclass(frozen=True)
class Node:
    """A member. QUIC and HTTP use the same port number."""

    dc: str
    rack: str
    name: str
    port: int

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port}"

    @property
    def spec(self) -> str:
        return f"{self.dc}/{self.rack}/{self.name}={self.address}"


@dataclass(frozen=True)
class Usage:
    """Elapsed time, the CPU time of all nodes, and the traffic with its IP headers."""

    seconds: float
    cpu: float
    packets: int
    sent: int

    def __sub__(self, old: "Usage") -> "Usage":
        return Usage(
            self.seconds - old.seconds,
            self.cpu - old.cpu,
            self.packets - old.packets,
            self.sent - old.sent,
        )


def note(text: str) -> None:
    """Reports progress. Only results go to stdout."""
    print(f"{time.monotonic() - _began:5.0f} s  {text}", file=sys.stderr, flush=True)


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


class Cluster:
    """Nodes in three racks per datacenter. A node that does not run is a silent socket."""

    def __init__(self, program: Path, folder: Path, timeout: float) -> None:
        self.program = program
        self.folder = folder
        self.timeout = timeout
        self.out = folder / "cluster"
        self.first_port = FIRST_PORT
        self.is_closed = False
        self.nodes: list[Node] = []
        self.running: dict[Node, subprocess.Popen[bytes]] = {}
        self.silent: dict[Node, socket.socket] = {}
        self.env = {key: text for key, text in os.environ.items() if not key.startswith("ATOLL_")}
        self.env["ATOLL_PROFILE"] = str(self.out / "client.toml")

    def found(self, sizes: Mapping[str, int], partitions: int) -> list[Node]:
        """Writes the folders of the founders."""
        nodes = [self.declare(dc) for dc, size in sizes.items() for _ in range(size)]
        note(f"{len(nodes)} nodes, {partitions} partitions")
        text = f'cluster = "scale"\npartitions = {partitions}\ndefault_access = "open"\n'
        text += "".join(f'[[dc]]\nname = "{dc}"\n' for dc, size in sizes.items() if size)
        for node in nodes:
            text += f'[[node]]\nid = "{node.name}"\ndc = "{node.dc}"\nrack = "{node.rack}"\n'
            text += f'address = "{node.address}"\n'
        file = self.folder / "topology.toml"
        file.write_text(text)
        self.atoll("init", "--topology", str(file), "--out", str(self.out))
        return nodes

    def declare(self, dc: str) -> Node:
        """Chooses the name, rack and port of another node."""
        number = sum(node.dc == dc for node in self.nodes)
        port = self.first_port + len(self.nodes)
        node = Node(dc, RACKS[number % len(RACKS)], f"{dc}-{number + 1:03}", port)
        self.nodes.append(node)
        self._silence(node)
        return node

    def prepare(self, dcs: Iterable[str]) -> list[Node]:
        """Writes the folder of a joining node for each of `dcs`."""
        nodes = [self.declare(dc) for dc in dcs]
        self.atoll("init", "--out", str(self.out), *repeated("--node", (n.spec for n in nodes)))
        return nodes

    def config(self, node: Node) -> Path:
        return self.out / node.name / "atoll.toml"

    def log(self, node: Node) -> Path:
        return self.folder / f"{node.name}.log"

    def node_command(self, node: Node) -> list[str | Path]:
        return [self.program, "node", "--watch-stdin", "--config", self.config(node)]

    def start(self, nodes: Iterable[Node]) -> None:
        """Starts nodes, which stop by themselves if this program is killed."""
        for node in nodes:
            self.silent.pop(node).close()
            with self.log(node).open("a") as log:
                self.running[node] = subprocess.Popen(
                    self.node_command(node),
                    stdin=subprocess.PIPE,
                    stdout=log,
                    stderr=log,
                    env=self.env,
                )

    def kill(self, nodes: list[Node]) -> None:
        for node in nodes:
            self.running[node].kill()
        for node in nodes:
            self.running.pop(node).communicate()
            self._silence(node)

    def close(self) -> None:
        self.is_closed = True
        self.kill(list(self.running))
        for held in self.silent.values():
            held.close()

    def atoll(self, *args: str) -> str:
        """The output of a command that must succeed."""
        name = "atoll " + " ".join(args[:2])
        deadline = [] if args[0] == "init" else ["--deadline", DEADLINE]
        began = time.monotonic()
        with subprocess.Popen(
            [self.program, *args, *deadline],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            env=self.env,
        ) as process:
            try:
                while True:
                    try:
                        output, errors = process.communicate(
                            timeout=min(PROGRESS_SECONDS, self.timeout)
                        )
                        break
                    except subprocess.TimeoutExpired as running:
                        lines = (running.stderr or b"").decode(errors="replace").splitlines()
                        note(f"{name}: {lines[-1] if lines else 'running'}")
                    if self.is_closed:
                        raise Failure("the cluster was stopped")
                    if time.monotonic() - began >= self.timeout:
                        raise Failure(f"{name} took over {self.timeout:.0f} s; see --timeout")
            finally:
                process.kill()
        with (self.folder / "commands.log").open("a") as log:
            log.write(f"$ atoll {' '.join(args)}\n{output[-20_000:]}{errors}")
        if process.returncode:
            raise Failure(f"{name}: exit code {process.returncode}\n{output[-800:]}{errors[-800:]}")
        return output

    def report(self, *args: str) -> Any:
        return json.loads(self.atoll(*args, "--output", "json"))

    def until(self, what: str, condition: Callable[[], object]) -> None:
        """Polls until `condition` is true and raises no failure."""
        began = noted = time.monotonic()
        while True:
            if self.is_closed:
                raise Failure("the cluster was stopped")
            for node, process in list(self.running.items()):
                if process.poll() is not None:
                    raise Failure(f"{node.name} has exited with code {process.returncode}")
            try:
                if condition():
                    return
                reason = "not yet"
            except Failure as failure:
                reason = str(failure).strip()
            now = time.monotonic()
            if now - began > self.timeout:
                raise Failure(f"waited {self.timeout:.0f} s for {what}: {reason}")
            if now - noted > PROGRESS_SECONDS:
                noted = now
                note(f"waiting for {what}: {reason.splitlines()[-1][:160]}")
            time.sleep(1)

    def wait_healthy(self) -> None:
        self.until("a healthy cluster", lambda: self.atoll("status", "--check"))

    def wait_finalized(self) -> None:
        self.until("finalization", lambda: self.report("upgrade", "status")["cluster_id"])

    def usage(self) -> Usage:
        counters = Path("/proc/net/dev").read_text().split("lo:")[1].split()
        # The ID of a process's CPU clock, as clock_getcpuclockid(3) computes it.
        cpu = sum(time.clock_gettime(~process.pid << 3 | 2) for process in self.running.values())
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

    def _silence(self, node: Node) -> None:
        held = self.silent[node] = socket.socket(type=socket.SOCK_DGRAM)
        held.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1)
        held.bind(("127.0.0.1", node.port))
