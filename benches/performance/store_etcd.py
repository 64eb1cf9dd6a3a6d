"""Three members of etcd, driven by its `tools/benchmark`."""

import base64
import http.client
import json
import os
from contextlib import ExitStack, closing, suppress
from functools import partial
from typing import Any

from clusters import free_ports
from harness import (
    IN_FLIGHT,
    KEYS_REPLICATED,
    VALUE_BYTES,
    Counted,
    Sample,
    Shapes,
    attempts,
    figure,
    metered,
    register,
    scratch,
    server,
)

REQUESTS = {
    "put": f"put --key-size 16 --val-size {VALUE_BYTES} --key-space-size {KEYS_REPLICATED}",
    "get": "range key --consistency l",
}


class Members:
    """A new, empty cluster, which runs until `stack` closes."""

    def __init__(self, stack: ExitStack) -> None:
        addresses = [f"127.0.0.1:{port}" for port in free_ports(6)]
        self.members = addresses[:3]
        self.pids: list[int] = []
        peers = addresses[3:]
        cluster = ",".join(f"m{n}=http://{peer}" for n, peer in enumerate(peers))
        for n, (member, peer) in enumerate(zip(self.members, peers, strict=True)):
            command = (
                f"etcd --name m{n} --initial-cluster {cluster} "
                f"--listen-peer-urls http://{peer} --initial-advertise-peer-urls http://{peer} "
                f"--listen-client-urls http://{member} --advertise-client-urls http://{member}"
            ).split()
            process = stack.enter_context(server([*command, "--data-dir", str(scratch(stack))]))
            stack.callback(process.kill)  # A leader would wait for a handover.
            self.pids.append(process.pid)
        register(stack, lambda: self.pids)

    def leader(self) -> str:
        """Waits until all members answer and one of them leads."""
        leaders: list[str] = []
        for _ in attempts("a leader of etcd"):
            with suppress(OSError, KeyError):
                states = {member: _ask(member, "maintenance/status") for member in self.members}
                leaders = [m for m, s in states.items() if s["leader"] == s["header"]["member_id"]]
            if leaders:
                break
        return leaders[0]


class Etcd(Members):
    """A new cluster that holds the keys."""

    def __init__(self, stack: ExitStack) -> None:
        super().__init__(stack)
        leader = self.leader()
        self._send(f"{REQUESTS['put']} --sequential-keys", leader, 1, KEYS_REPLICATED)
        # The tool does not report misses.
        _ask(leader, "kv/put", key=b"key", value=os.urandom(VALUE_BYTES))
        if "kvs" not in _ask(leader, "kv/range", key=b"key"):
            raise SystemExit("etcd: the key to read is missing")

    def shapes(self, operation: str) -> Shapes:
        """One or four connections, to the leader or to all members."""
        send = partial(self._send, REQUESTS[operation])
        targets = {"leader": self.leader(), "all": ",".join(self.members)}
        return {
            f"{name} x {count}": Counted(partial(send, target, count), 5000)
            for name, target in targets.items()
            for count in (1, 4)
        }

    def _send(self, request: str, endpoints: str, connections: int, requests: int) -> Sample:
        options = f"--endpoints {endpoints} --conns {connections} --clients {IN_FLIGHT}"
        command = f"etcd-benchmark {request} {options} --total {requests}"
        output, spent = metered(self.pids, *command.split())
        if "Error distribution" in output:
            raise SystemExit(f"etcd: failed requests:\n{output}")
        latencies = (1000 * figure(f"{rank}% in", output) for rank in (50, 99))
        return Sample(figure("Requests/sec", output), spent / requests, *latencies)


def _ask(member: str, path: str, **fields: bytes) -> Any:
    """The reply of a member's JSON gateway."""
    body = {name: base64.b64encode(value).decode() for name, value in fields.items()}
    with closing(http.client.HTTPConnection(member, timeout=10)) as connection:
        connection.request("POST", f"/v3/{path}", json.dumps(body))
        return json.load(connection.getresponse())
