"""Starts clusters of real processes for the Python benchmarks and tests.

`DevCluster` runs `atoll dev`. `NodeCluster` runs each node itself, for scripts that choose the
addresses, settings or programs of nodes. Both end their processes in `close`.
"""

import json
import os
import shlex
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from itertools import combinations
from pathlib import Path
from typing import Any

LOOPBACK = "127.0.0.1"
PROGRESS_SECONDS = 15
REGIONS = ["ap", "eu", "us"]

Command = Sequence[str | Path]

_began = time.monotonic()


class Failure(AssertionError):
    """A command failed, a wait timed out, or a result is wrong."""


@dataclass(frozen=True)
class Node:
    """A member. With a `relay`, clients connect there, and only other nodes use `address`."""

    dc: str
    rack: str
    name: str
    port: int
    host: str = LOOPBACK
    relay: str = ""

    @property
    def address(self) -> str:
        return f"{self.host}:{self.port}"

    @property
    def spec(self) -> str:
        return f"{self.dc}/{self.rack}/{self.name}={self.address}"


def note(text: str) -> None:
    """Reports progress. Only results go to stdout."""
    print(f"{time.monotonic() - _began:5.0f} s  {text}", file=sys.stderr, flush=True)


def free_ports(count: int, kind: socket.SocketKind = socket.SOCK_STREAM) -> list[int]:
    """Different loopback ports that are not in use."""
    with ExitStack() as stack:
        probes = [stack.enter_context(socket.socket(type=kind)) for _ in range(count)]
        for probe in probes:
            probe.bind((LOOPBACK, 0))
        return [probe.getsockname()[1] for probe in probes]


def cpu_seconds(pids: Iterable[int]) -> float:
    """The CPU time of these processes. The clock ID is that of clock_getcpuclockid(3) on Linux."""
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


def one_datacenter(nodes: int, replicas: int | None = None) -> str:
    """A topology for `DevCluster`. By default, every node has every key."""
    factor = replicas or nodes
    return f'cluster = "bench"\n[[dc]]\nname = "eu"\nreplication_factor = {factor}\n' + "".join(
        f'[[node]]\nid = "eu-{n}"\ndc = "eu"\nrack = "r{n}"\n' for n in range(1, nodes + 1)
    )


def three_regions(rtt_ms: int | dict[tuple[str, str], int]) -> str:
    """A topology for `DevCluster` with one node in each of `REGIONS`. One number is for all links."""
    if isinstance(rtt_ms, int):
        rtt_ms = {(one, other): rtt_ms for one, other in combinations(REGIONS, 2)}
    lines = ['cluster = "bench"']
    for dc in REGIONS:
        lines += ["[[dc]]", f'name = "{dc}"', "replication_factor = 1"]
        lines += ["[[node]]", f'id = "{dc}-1"', f'dc = "{dc}"', 'rack = "a"']
    for pair, ms in rtt_ms.items():
        lines += ["[[link]]", f"between = {json.dumps(pair)}", f'rtt = "{ms}ms"']
    return "\n".join(lines)


class Cluster:
    """Runs commands against the cluster in `folder`. Each command or wait has `timeout` seconds."""

    poll_seconds = 0.2

    def __init__(self, program: Path, folder: Path, timeout: float) -> None:
        self.program = program.resolve()
        self.folder = folder.resolve()
        self.timeout = timeout
        self.home = self.folder / "cluster"
        self.profile = self.home / "client.toml"
        self.is_closed = False
        # An inherited variable could name another cluster.
        self.env = {key: text for key, text in os.environ.items() if not key.startswith("ATOLL_")}
        self.env["ATOLL_PROFILE"] = str(self.profile)

    def run(self, *args: str | Path, program: Command = ()) -> subprocess.CompletedProcess[str]:
        """Runs a command that may fail. `program` replaces the cluster's `atoll`."""
        name = f"atoll {' '.join(map(str, args[:2]))}"
        began = time.monotonic()
        with subprocess.Popen(
            [*(program or [self.program]), *args],
            cwd=self.folder,
            env=self.env,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            encoding="utf-8",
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
                        raise Failure(f"{name} took over {self.timeout:.0f} s")
            finally:
                process.kill()
        with (self.folder / "commands.log").open("a") as log:
            log.write(f"$ atoll {' '.join(map(str, args))}\n{output[-20_000:]}{errors}")
        return subprocess.CompletedProcess(name, process.returncode, output, errors)

    def atoll(self, *args: str | Path, program: Command = ()) -> str:
        """The output of a command that must succeed."""
        done = self.run(*args, program=program)
        if done.returncode:
            output = done.stdout[-2000:] + done.stderr[-2000:]
            raise Failure(f"{done.args}: exit code {done.returncode}\n{output}")
        return done.stdout

    def report(self, *args: str) -> Any:
        return json.loads(self.atoll(*args, "--output", "json"))

    def until(self, what: str, condition: Callable[[], object]) -> None:
        """Polls until `condition` is true and raises no failure, unless a process exits."""
        began = noted = time.monotonic()
        while True:
            if self.is_closed:
                raise Failure("the cluster was stopped")
            for name, process in self.processes().items():
                if process.poll() is not None:
                    log = self.log(name).read_text(errors="replace")[-2000:]
                    raise Failure(f"{name} has exited with code {process.returncode}\n{log}")
            try:
                if condition():
                    return
                reason = "not yet"
            except (AssertionError, ConnectionRefusedError) as failure:
                reason = str(failure).strip() or "not yet"
            now = time.monotonic()
            if now - began > self.timeout:
                raise Failure(f"waited {self.timeout:.0f} s for {what}: {reason}")
            if now - noted > PROGRESS_SECONDS:
                noted = now
                note(f"waiting for {what}: {reason.splitlines()[-1][:160]}")
            time.sleep(self.poll_seconds)

    def wait_healthy(self) -> None:
        self.until("a healthy cluster", lambda: self.atoll("status", "--check"))

    def wait_finalized(self) -> None:
        self.until("finalization", lambda: self.report("upgrade", "status")["cluster_id"])

    def log(self, name: str) -> Path:
        return self.folder / f"{name}.log"

    def processes(self) -> dict[str, subprocess.Popen[bytes]]:
        """The processes that must be running, by the names of their logs."""
        raise NotImplementedError

    def _spawn(
        self, name: str, command: Command, env: Mapping[str, str]
    ) -> subprocess.Popen[bytes]:
        with self.log(name).open("a") as log:
            return subprocess.Popen(
                command,
                cwd=self.folder,
                env={**self.env, **env},
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
            )


class DevCluster(Cluster):
    """A running `atoll dev`. Without a `topology`, it has three datacenters of three nodes."""

    def __init__(
        self, program: Path, folder: Path, timeout: float, topology: str = "", *options: str
    ) -> None:
        super().__init__(program, folder, timeout)
        command: list[str | Path] = [self.program, "dev", "--dir", self.home, "--no-restart"]
        if topology:
            (self.folder / "topology.toml").write_text(topology)
            command += ["--topology", "topology.toml"]
        self.process = self._spawn("dev", [*command, *options], {})
        try:
            # It ends its start with an example for curl, unless a request for that timed out.
            ends = ("curl", "not available yet")
            self.until("atoll dev", lambda: any(end in self.log("dev").read_text() for end in ends))
        except BaseException:
            self.close()
            raise

    def processes(self) -> dict[str, subprocess.Popen[bytes]]:
        return {"dev": self.process}

    def dev(self, *args: str) -> str:
        """The output of `atoll dev`."""
        return self.atoll("dev", *args, "--dir", self.home)

    def exports(self, *options: str) -> dict[str, str]:
        """The URLs and the password. The first call creates the Redis databases."""
        words = shlex.split(self.dev("env", *options))
        return dict(word.split("=", 1) for word in words if "=" in word)

    def nodes(self) -> Any:
        """The name, process and data directory of each node."""
        return json.loads((self.home / "nodes.json").read_text())

    def pids(self) -> list[int]:
        """The processes of the running nodes."""
        return [node["pid"] for node in self.nodes() if node["pid"]]

    def close(self) -> None:
        self.is_closed = True
        self.process.terminate()
        self.process.communicate()


class NodeCluster(Cluster):
    """Nodes in the folders of `atoll init`. A node that does not run is a silent socket."""

    def __init__(self, program: Path, folder: Path, timeout: float) -> None:
        super().__init__(program, folder, timeout)
        self.nodes: list[Node] = []
        self.running: dict[Node, subprocess.Popen[bytes]] = {}
        self._silent: dict[Node, socket.socket] = {}

    def processes(self) -> dict[str, subprocess.Popen[bytes]]:
        return {node.name: process for node, process in list(self.running.items())}

    def add(self, node: Node) -> Node:
        """Takes the port of another node, which has no folder yet."""
        self.nodes.append(node)
        self._silence(node)
        return node

    def found(
        self, partitions: int, factors: Mapping[str, int] | None = None, *, program: Command = ()
    ) -> list[Node]:
        """Writes the folders of all nodes so far. `factors` replace the default replication."""
        text = f'cluster = "local"\npartitions = {partitions}\ndefault_access = "open"\n'
        for dc in dict.fromkeys(node.dc for node in self.nodes):
            text += f'[[dc]]\nname = "{dc}"\n'
            text += f"replication_factor = {factors[dc]}\n" if factors else ""
        for node in self.nodes:
            text += f'[[node]]\nid = "{node.name}"\ndc = "{node.dc}"\nrack = "{node.rack}"\n'
            text += f'address = "{node.relay or node.address}"\n'
            text += f'local_address = "{node.address}"\n' if node.relay else ""
        (self.folder / "topology.toml").write_text(text)
        self.atoll("init", "--topology", "topology.toml", "--out", self.home, program=program)
        return list(self.nodes)

    def prepare(self, nodes: list[Node]) -> list[Node]:
        """Writes the folders of nodes that will join."""
        self.atoll("init", "--out", self.home, *(f"--node={node.spec}" for node in nodes))
        return nodes

    def use_client(self, settings: str) -> None:
        """Gives the profile these settings, and a client's certificate beside that of the admin."""
        self.atoll("cert", "client", "client", "--ca-dir", self.home / "certs")
        text = self.profile.read_text()
        for key in ("certificate", "key"):
            admin = f'\n{key} = "certs/admin.'
            assert admin in text, text
            text = text.replace(admin, f'\n{key} = "certs/client.')
        self.profile.write_text(f"{settings}\n{text}")

    def config(self, node: Node) -> Path:
        return self.home / node.name / "atoll.toml"

    def configure(self, node: Node, sections: str, admin_port: int = 0) -> None:
        """Appends sections to a node's configuration, and fixes the port of its metrics."""
        text = self.config(node).read_text()
        if admin_port:
            text = text.replace("[listen]\n", f'[listen]\nadmin = "{LOOPBACK}:{admin_port}"\n')
        self.config(node).write_text(f"{text}\n{sections}")

    def node_command(self, node: Node) -> list[str | Path]:
        return [self.program, "node", "--watch-stdin", "--config", self.config(node)]

    def start(self, nodes: Iterable[Node], *options: str, **env: str) -> None:
        """Starts nodes, which stop by themselves if this program is killed."""
        for node in nodes:
            if held := self._silent.pop(node, None):
                held.close()
            self.running[node] = self._spawn(node.name, [*self.node_command(node), *options], env)

    def kill(self, nodes: Sequence[Node], how: signal.Signals = signal.SIGKILL) -> list[int]:
        """Signals nodes, and returns their exit codes."""
        for node in nodes:
            self.running[node].send_signal(how)
        codes = [self.running[node].wait(self.timeout) for node in nodes]
        for node in nodes:
            self.running.pop(node).communicate()
            # A client may have taken the port meanwhile. The next start then fails.
            with suppress(OSError):
                self._silence(node)
        return codes

    def close(self) -> None:
        self.is_closed = True
        self.kill(list(self.running))
        for held in self._silent.values():
            held.close()

    def _silence(self, node: Node) -> None:
        held = self._silent[node] = socket.socket(type=socket.SOCK_DGRAM)
        held.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1)
        held.bind((node.host, node.port))
