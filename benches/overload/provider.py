"""Starts and terminates local nodes for autoscaling.

Unless it is reliable, it fails twice. From the first order on, every call fails for a while. Then
it reports all machines of that order as `ending`, and never starts them.
"""

import json
import socket
import sys
import time
from pathlib import Path
from threading import Event
from typing import Any

from clusters import Failure, Node, note
from day_record import Mark
from limited import PORTS_PER_CLUSTER, LimitedCluster

OUTAGE_SECONDS = 10
ACCEPT_SECONDS = 0.5


class ElasticCluster(LimitedCluster):
    """Its nodes have a scaling command."""

    @property
    def provider_socket(self) -> str:
        return str(self.folder / "provider")

    def settings(self, node: Node) -> str:
        script = Path(__file__).resolve().with_name("scale_command.py")
        command = [sys.executable, "-S", str(script), self.provider_socket]
        return f"{super().settings(node)}[scale]\ncommand = {json.dumps(command)}\n"

    def allocate(self, request: int, rack: str) -> Node:
        """Writes the folder of a joining node."""
        if len(self.nodes) == PORTS_PER_CLUSTER:
            raise Failure(f"the cluster has ordered {request} servers, and no port is left")
        node = Node("eu", rack, f"eu-s{request}", self.first_port + len(self.nodes))
        self.prepare([self.add(node)])
        self.configure(node, self.settings(node))
        return node


class Provider:
    """Machines are identified by their request numbers. Failures have Unix times."""

    def __init__(self, cluster: ElasticCluster, *, is_reliable: bool) -> None:
        self.cluster = cluster
        self.is_reliable = is_reliable
        self.machines: dict[int, Node] = {}
        self.requests: set[int] = set()
        self.ending: set[int] = set()
        self.failures: list[Mark] = []

    def serve(self, stopped: Event) -> None:
        """Answers one call at a time. An empty reply makes the command fail."""
        with socket.socket(socket.AF_UNIX) as listener:
            listener.bind(self.cluster.provider_socket)
            listener.listen()
            listener.settimeout(ACCEPT_SECONDS)
            while not stopped.is_set():
                try:
                    with listener.accept()[0] as command, command.makefile() as stream:
                        command.settimeout(self.cluster.timeout)
                        if call := stream.read():
                            command.sendall(self._answer(json.loads(call)["servers"]).encode())
                except TimeoutError, ConnectionError:
                    continue

    def _answer(self, orders: list[Any]) -> str:
        new = [each for each in orders if each["wanted"] and each["request"] not in self.requests]
        if new and not self.is_reliable and not self.failures:
            self._fail("scaling command fails", OUTAGE_SECONDS)
        if self.failures and time.time() < self.failures[0].end:
            return ""
        if new and len(self.failures) == 1:
            self._fail("ordered machines are reclaimed", 0)
            self.ending = {order["request"] for order in new}
        for order in new:
            self._create(order["request"], order["rack"])
        for order in orders:
            if not order["wanted"]:
                self._terminate(order["request"])
        servers = [
            {
                "request": request,
                "node": node.name,
                "address": node.address,
                "ending": request in self.ending,
            }
            for request, node in self.machines.items()
        ]
        return json.dumps({"servers": servers})

    def _fail(self, label: str, seconds: float) -> None:
        note(f"provider: {label}")
        now = time.time()
        self.failures.append(Mark(label, now, now + seconds))

    def _create(self, request: int, rack: str) -> None:
        self.requests.add(request)
        node = self.machines[request] = self.cluster.allocate(request, rack)
        if request not in self.ending:
            note(f"provider: starting {node.name}")
            self.cluster.start([node])

    def _terminate(self, request: int) -> None:
        node = self.machines.pop(request, None)
        if node and node in self.cluster.running:
            note(f"provider: terminating {node.name}")
            self.cluster.kill([node])
