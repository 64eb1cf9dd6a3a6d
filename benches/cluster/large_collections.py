#!/usr/bin/env python3
"""Compare the CPU time of adding one element to a collection with that of a SET of as many bytes.

One node serves one connection. The figure is the node's CPU time, as the median of five
alternating rounds. Needs Linux.
"""

import argparse
import json
import random
import shlex
import socket
import statistics
import subprocess
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from urllib.parse import urlsplit

TOPOLOGY = """cluster = "collections"
dc = [{ name = "eu", replication_factor = 1 }]
node = [{ id = "eu-1", dc = "eu", rack = "a" }]
"""
ELEMENTS = 50_000
CALLS = 150
# The arguments for one element.
COMMANDS = {"SADD": "{}", "HSET": "{} v", "LPUSH": "{}", "ZADD": "1 {}"}


class Redis:
    """A connection for commands with one-line replies."""

    def __init__(self, url: str) -> None:
        """Connect, log in, and select the database."""
        parts = urlsplit(url)
        self.stream = socket.create_connection((parts.hostname, parts.port or 0)).makefile("rwb")
        self.call(["AUTH", parts.password or ""])
        self.call(["SELECT", parts.path[1:]])

    def call(self, words: Sequence[str]) -> None:
        """Run one command."""
        body = "".join(f"${len(word)}\r\n{word}\r\n" for word in words)
        self.stream.write(f"*{len(words)}\r\n{body}".encode())
        self.stream.flush()
        if (reply := self.stream.readline())[:1] not in (b"+", b":"):
            raise RuntimeError(reply)


def cpu_ticks(pid: int) -> int:
    """Return the CPU time of a process, in units of 10 ms."""
    return sum(map(int, Path(f"/proc/{pid}/stat").read_text().split()[13:15]))


def compare(redis: Redis, pid: int, command: str, batch: int) -> str:
    """Fill a collection `batch` elements at a time, and measure it."""
    names = random.Random(1).sample(range(100_000, 1_000_000), ELEMENTS + 5 * CALLS)
    elements = [COMMANDS[command].format(name).split() for name in names]
    value = "".join(f"....{word}" for element in elements[:ELEMENTS] for word in element)
    for _ in range(ELEMENTS // batch):
        redis.call([command, command, *(word for _ in range(batch) for word in elements.pop())])

    def millis(calls: list[list[str]]) -> float:
        start = cpu_ticks(pid)
        for words in calls:
            redis.call(words)
        return (cpu_ticks(pid) - start) * 10 / len(calls)

    adds = []
    sets = []
    for _ in range(5):
        adds.append(millis([[command, command, *elements.pop()] for _ in range(CALLS)]))
        sets.append(millis([["SET", "string", value]] * CALLS))
    ratio = statistics.median(add / put for add, put in zip(adds, sets, strict=True))
    return f"{statistics.median(adds):.2f} ms, {ratio:.2f} times a SET of {len(value)} bytes"


def main() -> None:
    """Start a node, measure it, and remove it."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("atoll", type=Path)
    parser.add_argument("--batch", type=int, default=1000, help="elements per write of the fill")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as home:
        Path(home, "topology.toml").write_text(TOPOLOGY)
        dev = [arguments.atoll.resolve(), "dev", "--dir", "cluster"]
        log = Path(home, "log")
        with log.open("w") as file:
            start = [*dev, "--topology", "topology.toml"]
            cluster = subprocess.Popen(start, cwd=home, stdout=file, stderr=file)
        try:
            while "ready" not in log.read_text() and cluster.poll() is None:
                time.sleep(0.2)
            words = shlex.split(subprocess.check_output([*dev, "env"], cwd=home, text=True))
            env = dict(word.split("=", 1) for word in words if "=" in word)
            pid = json.loads(Path(home, "cluster/nodes.json").read_text())[0]["pid"]
            for kind, url, commands in (
                ("serial", env["ATOLL_REDIS"], list(COMMANDS)),
                ("available", env["ATOLL_REDIS_AVAILABLE"], ["SADD", "HSET"]),
            ):
                for command in commands:
                    print(kind, command, compare(Redis(url), pid, command, arguments.batch))
        finally:
            cluster.terminate()
            cluster.wait()


if __name__ == "__main__":
    main()
