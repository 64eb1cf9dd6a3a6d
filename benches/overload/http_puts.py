"""Sends puts over HTTP/1.1 and prints a tally for each second.

Each request in flight has a connection of its own. Nothing is retried. It uses epoll directly,
because asyncio is too slow to overload a cluster.
"""

import argparse
import itertools
import json
import math
import os
import random
import re
import select
import socket
import time
from dataclasses import dataclass

from tally import REFUSED, UNKNOWN, Tally

# Two clients together stay below a gateway's 4,096 connections.
CONNECTIONS_PER_NODE_MAX = 2000
# The gateway's timeout starts when it reads a request. The client waits this much longer.
GRACE_SECONDS = 0.1
TICK_SECONDS = 0.002
BURST_MAX = 256
LENGTH = re.compile(rb"content-length: (\d+)", re.IGNORECASE)


@dataclass
class Put:
    """A request in flight."""

    connection: socket.socket
    port: int
    due: float
    unsent: bytes
    reply: bytes = b""


class Sender:
    """Uses the nodes in turn."""

    def __init__(self, args: argparse.Namespace) -> None:
        self.args = args
        self.random = random.Random(args.seed)
        self.ports = itertools.cycle(args.ports)
        self.idle: dict[int, list[socket.socket]] = {port: [] for port in args.ports}
        self.open = dict.fromkeys(args.ports, 0)
        # By file descriptor, oldest first.
        self.puts: dict[int, Put] = {}
        self.poller = select.epoll()
        self.seconds = [Tally() for _ in range(math.ceil(args.duration))]
        self.head = (
            f"PUT /v1/keyspaces/{args.keyspace}/keys/%x?context=none&level={args.level}"
            f"&timeout={args.deadline}s HTTP/1.1\r\nHost: localhost\r\n"
            f"Authorization: Bearer {os.environ['BENCH_PASSWORD']}\r\n"
            f"Content-Length: {args.value_bytes}\r\n\r\n"
        ).encode()
        self.began = time.monotonic()

    def run(self) -> list[Tally]:
        """As with loadgen, the last second includes all later replies."""
        count = 0
        while (now := self._now()) < self.args.duration:
            for _ in range(self.args.closed - len(self.puts)):
                self._start(now)
            for _ in range(min(BURST_MAX, int(now * self.args.rate) - count)):
                count += 1
                self._start(count / self.args.rate)
            self._poll(now)
        while self.puts:
            self._poll(self._now())
        return self.seconds

    def _now(self) -> float:
        return time.monotonic() - self.began

    def _second(self) -> Tally:
        return self.seconds[min(int(self._now()), len(self.seconds) - 1)]

    def _start(self, due: float) -> None:
        port = next(self.ports)
        if self.idle[port]:
            connection = self.idle[port].pop()
        elif self.open[port] < CONNECTIONS_PER_NODE_MAX:
            self.open[port] += 1
            connection = socket.socket(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
            connection.connect_ex(("127.0.0.1", port))
            self.poller.register(connection, select.EPOLLIN | select.EPOLLOUT | select.EPOLLET)
        else:
            return
        value = self.random.randbytes(self.args.value_bytes)
        put = Put(connection, port, due, self.head % self.random.getrandbits(64) + value)
        self.puts[connection.fileno()] = put
        self._second().sent += 1
        self._advance(put)

    def _poll(self, tick: float) -> None:
        time.sleep(max(0, tick + TICK_SECONDS - self._now()))
        for descriptor, _ in self.poller.poll(0):
            if put := self.puts.get(descriptor):
                self._advance(put)
        expired = self._now() - self.args.deadline - GRACE_SECONDS
        for put in list(itertools.takewhile(lambda put: put.due < expired, self.puts.values())):
            self._abandon(put)

    def _advance(self, put: Put) -> None:
        try:
            if put.unsent:
                put.unsent = put.unsent[put.connection.send(put.unsent) :]
                return
            received = put.connection.recv(8192)
        except BlockingIOError:
            return
        except OSError:
            received = b""
        if not received:
            self._abandon(put)
            return
        put.reply += received
        head, separator, body = put.reply.partition(b"\r\n\r\n")
        length = LENGTH.search(head)
        if separator and len(body) >= (int(length[1]) if length else 0):
            self._count(int(head[9:12]), body, self._now() - put.due)
            if b"connection: close" in head:
                self._close(put)
            else:
                del self.puts[put.connection.fileno()]
                self.idle[put.port].append(put.connection)

    def _count(self, status: int, body: bytes, latency: float) -> None:
        second = self._second()
        if latency > self.args.deadline + GRACE_SECONDS or b'"may_have_applied":true' in body:
            second.errors[UNKNOWN] += 1
        elif status < 300:
            second.latencies[round(latency * 1000)] += 1
        else:
            second.errors[REFUSED if b'"overloaded"' in body else f"HTTP {status}"] += 1

    def _abandon(self, put: Put) -> None:
        self._second().errors["Unreachable" if put.unsent else UNKNOWN] += 1
        self._close(put)

    def _close(self, put: Put) -> None:
        del self.puts[put.connection.fileno()]
        self.open[put.port] -= 1
        put.connection.close()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("ports", type=int, nargs="+")
    parser.add_argument("--duration", type=float, required=True)
    for option in ("--keyspace", "--level"):
        parser.add_argument(option, required=True)
    for option in ("--rate", "--closed", "--seed", "--deadline", "--value-bytes"):
        parser.add_argument(option, type=int, default=0)
    began = time.time()
    seconds = Sender(parser.parse_args()).run()
    rows = [(each.sent, each.errors, list(each.latencies.items())) for each in seconds]
    print(json.dumps({"began_unix": began, "seconds": rows}))


if __name__ == "__main__":
    main()
