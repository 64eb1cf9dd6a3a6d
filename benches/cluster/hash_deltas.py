#!/usr/bin/env python3
"""Measure the bytes between datacenters for each edit of one hash with 1,000 fields.

Nine local nodes form three datacenters with emulated delays. First one datacenter writes, then all
three. The figure is the sum over all links, with acknowledgements, repair and estimated packet
headers, and without the idle traffic. Exits with 1 if an edit costs 3,000 bytes or more.
"""

import argparse
import random
import socket
import sys
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from urllib.parse import urlsplit

sys.path.append(str(Path(__file__).resolve().parents[1]))

from clusters import DevCluster

DATACENTERS = ["ap", "eu", "us"]
FIELDS = [f"field-{number:04}" for number in range(1_000)]
DATABASE = "9"
BYTES_PER_EDIT_MAX = 3_000
START_SECONDS_MAX = 120
# Long enough for the copies in flight to arrive, and for a sample of the idle traffic.
PAUSE_SECONDS = 4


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


class Benchmark:
    """The clients of a running cluster."""

    def __init__(self, options: argparse.Namespace, cluster: DevCluster) -> None:
        """Create the database, and connect to each datacenter."""
        self.options = options
        self.cluster = cluster
        kind = ["--available", "--data-types"] if options.counters else ["--available"]
        modes = ["--pipelines", "concurrent"]
        cluster.atoll("redis", "create", DATABASE, "hashes", *kind, *modes, "--deadline", "10s")
        self.clients: list[Redis] = []
        for dc in DATACENTERS:
            url = cluster.exports("--dc", dc)["ATOLL_REDIS"]
            self.clients.append(Redis(f"{url.rpartition('/')[0]}/{DATABASE}"))

    def sample(self) -> tuple[float, int]:
        """Pause, and return the time and the bytes that all links have carried."""
        time.sleep(PAUSE_SECONDS)
        links = self.cluster.report("status", "--deadline", "10s")["replication"]
        if any(link.get("unknown_nodes") for link in links):
            sys.exit("A node did not report its traffic. Run again on a less busy machine.")
        return time.monotonic(), sum(link["sent_bytes"] for link in links)

    def value(self, prng: random.Random) -> str:
        """Return a small number for a counter, and otherwise 32 hexadecimal digits."""
        return str(prng.randint(1, 99)) if self.options.counters else prng.randbytes(16).hex()

    def edit(self, key: str, writer: int) -> None:
        """Edit random fields from one datacenter, one at a time."""
        prng = random.Random(writer)
        command = "HINCRBY" if self.options.counters else "HSET"
        for _ in range(self.options.edits):
            self.clients[writer].call([command, key, prng.choice(FIELDS), self.value(prng)])
            time.sleep(self.options.pause_ms / 1_000)

    def measure(self, writers: int) -> float:
        """Fill a new hash, and print and return the bytes per edit."""
        key = f"hash-{writers}"
        prng = random.Random(key)
        pairs = [word for field in FIELDS for word in (field, self.value(prng))]
        self.clients[0].call(["HSET", key, *pairs])
        idle_at, idle_bytes = self.sample()
        start, before = self.sample()
        with ThreadPoolExecutor(writers) as pool:
            list(pool.map(self.edit, [key] * writers, range(writers)))
        end, after = self.sample()
        edits: int = writers * self.options.edits
        idle = (before - idle_bytes) / (start - idle_at) * (end - start) / edits
        cost = (after - before) / edits - idle
        print(f"{writers} of 3 datacenters: {cost:.0f} bytes per edit, plus {idle:.0f} idle bytes")
        return cost


def main() -> None:
    """Start a cluster, measure it, and remove it."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("atoll", type=Path)
    parser.add_argument("--edits", type=int, default=500, help="edits per datacenter")
    parser.add_argument("--pause-ms", type=int, default=20, help="pause after each edit")
    parser.add_argument("--counters", action="store_true", help="use HINCRBY and --data-types")
    options = parser.parse_args()
    if options.edits < 1 or options.pause_ms < 0:
        parser.error("--edits must be at least 1, and --pause-ms at least 0")
    with (
        tempfile.TemporaryDirectory() as home,
        closing(DevCluster(options.atoll, Path(home), START_SECONDS_MAX, "", "--wan")) as cluster,
    ):
        benchmark = Benchmark(options, cluster)
        costs = [benchmark.measure(writers) for writers in (1, len(DATACENTERS))]
    if max(costs) >= BYTES_PER_EDIT_MAX:
        sys.exit(f"An edit must cost less than {BYTES_PER_EDIT_MAX} bytes.")


if __name__ == "__main__":
    main()
