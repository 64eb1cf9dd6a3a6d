#!/usr/bin/env python3
"""Measure the bytes between datacenters for each edit of one hash with 1,000 fields.

Nine local nodes form three datacenters with emulated delays. First one datacenter writes, then all
three. The figure is the sum over all links, with acknowledgements, repair and estimated packet
headers, and without the idle traffic. Exits with 1 if an edit costs 3,000 bytes or more.
"""

import argparse
import json
import random
import shlex
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from large_collections import Redis

DATACENTERS = ["ap", "eu", "us"]
FIELDS = [f"field-{number:04}" for number in range(1_000)]
DATABASE = "9"
BYTES_PER_EDIT_MAX = 3_000
START_SECONDS_MAX = 120
# Long enough for the copies in flight to arrive, and for a sample of the idle traffic.
PAUSE_SECONDS = 4


class Benchmark:
    """The clients of a running cluster."""

    def __init__(self, options: argparse.Namespace, directory: Path) -> None:
        """Create the database, and connect to each datacenter."""
        self.options = options
        self.profile = ["--profile", str(directory / "client.toml"), "--deadline", "10s"]
        kind = ["--available", "--data-types"] if options.counters else ["--available"]
        self.atoll("redis", "create", DATABASE, "hashes", *kind, *self.profile)
        self.clients: list[Redis] = []
        for dc in DATACENTERS:
            words = shlex.split(self.atoll("dev", "env", "--dir", str(directory), "--dc", dc))
            url = dict(word.split("=", 1) for word in words if "=" in word)["ATOLL_REDIS"]
            self.clients.append(Redis(f"{url.rpartition('/')[0]}/{DATABASE}"))

    def atoll(self, *words: str) -> str:
        """Run a command, and return its output."""
        return subprocess.check_output([self.options.atoll, *words], text=True)

    def sample(self) -> tuple[float, int]:
        """Pause, and return the time and the bytes that all links have carried."""
        time.sleep(PAUSE_SECONDS)
        links = json.loads(self.atoll("status", "-o", "json", *self.profile))["replication"]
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
    parser.add_argument("atoll", type=lambda path: Path(path).resolve())
    parser.add_argument("--edits", type=int, default=500, help="edits per datacenter")
    parser.add_argument("--pause-ms", type=int, default=20, help="pause after each edit")
    parser.add_argument("--counters", action="store_true", help="use HINCRBY and --data-types")
    options = parser.parse_args()
    if options.edits < 1 or options.pause_ms < 0:
        parser.error("--edits must be at least 1, and --pause-ms at least 0")
    with tempfile.TemporaryDirectory() as home:
        directory, log = Path(home, "cluster"), Path(home, "log")
        with log.open("w") as file:
            start = [options.atoll, "dev", "--wan", "--dir", directory]
            cluster = subprocess.Popen(start, stdout=file, stderr=file)
        try:
            deadline = time.monotonic() + START_SECONDS_MAX
            while "ready" not in log.read_text():
                if cluster.poll() is not None or time.monotonic() > deadline:
                    sys.exit(f"The cluster did not start:\n{log.read_text()}")
                time.sleep(0.2)
            benchmark = Benchmark(options, directory)
            costs = [benchmark.measure(writers) for writers in (1, len(DATACENTERS))]
        finally:
            cluster.terminate()
            cluster.wait()
    if max(costs) >= BYTES_PER_EDIT_MAX:
        sys.exit(f"An edit must cost less than {BYTES_PER_EDIT_MAX} bytes.")


if __name__ == "__main__":
    main()
