#!/usr/bin/env python3
"""Measure a scan and a join beside requests, on a disk that is limited like a cloud volume.

One node holds JSON values. Its reads are limited to 3,000 IOPS and 125 MiB/s, and its files are
evicted from the page cache every second. Needs root and the cgroup v1 `blkio` controller.
"""

import argparse
import contextlib
import json
import os
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable
from pathlib import Path

IOPS = 3000
BYTES_PER_SECOND = 125 << 20
TOPOLOGY = """cluster = "disk"
partitions = 256
dc = [{ name = "eu", replication_factor = 1 }]
node = [{ id = "eu-1", dc = "eu", rack = "a" }]
"""


def run(*command: str | Path) -> None:
    """Run a command, and discard its output."""
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL, timeout=1800)


def wait_until_sorted() -> None:
    """Wait until the node has rewritten its values."""
    for _ in range(1800):
        report = subprocess.check_output(["atoll", "status", "--storage", "-o", "json"])
        node = json.loads(report)["nodes"][0]
        if node["unsorted_bytes"] + node["memtable_bytes"] <= 1 << 20:
            return
        time.sleep(1)
    raise TimeoutError("the values were not sorted")


def evict(directory: Path) -> None:
    """Keep the files in `directory` out of the page cache."""
    while True:
        with contextlib.suppress(OSError):
            for path in directory.iterdir():
                with path.open("rb") as file:
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        time.sleep(1)


def beside_requests(data: list[str], seed: int, work: Callable[[], None]) -> tuple[float, float]:
    """Return the seconds that `work` takes, and the higher p99 of gets and puts meanwhile."""
    options = "--mix get=1,put=1 --dist uniform --rate 1000 --warmup 3s --duration 30m --force"
    command = ["loadgen", "run", *data, *options.split(), "--seed", str(seed), "-o", "json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as load:
        try:
            time.sleep(3.5)
            start = time.monotonic()
            work()
            seconds = time.monotonic() - start
        finally:
            load.send_signal(signal.SIGINT)
        series = json.loads(load.communicate()[0])["series"]
    for one in series:
        print(f"  {one['series']}: p99 {one['latency_ms']['p99']:.1f} ms, errors {one['errors']}")
    return seconds, max(one["latency_ms"]["p99"] for one in series)


def measure(cluster: Path, group: Path, records: int) -> None:
    """Load the node, limit its disk, and print the results."""
    data = ["--keys", str(records), "--value", "json:1k"]
    run("loadgen", "load", *data)
    wait_until_sorted()
    device = f"{os.major(cluster.stat().st_dev)}:{os.minor(cluster.stat().st_dev)}"
    (group / "blkio.throttle.read_iops_device").write_text(f"{device} {IOPS}")
    (group / "blkio.throttle.read_bps_device").write_text(f"{device} {BYTES_PER_SECOND}")
    pid = json.loads((cluster / "nodes.json").read_text())[0]["pid"]
    (group / "cgroup.procs").write_text(str(pid))
    threading.Thread(target=evict, args=(cluster / "nodes/eu-1/data/storage",), daemon=True).start()

    def join() -> None:
        run("atoll", "dev", "--dir", cluster, "add")
        run("atoll", "topology", "show", "--wait")

    _, baseline = beside_requests(data, 1, lambda: time.sleep(10))
    print(f"requests alone: p99 {baseline:.1f} ms")
    for seed, name, share, work in (
        (2, "export", 1.0, lambda: run("atoll", "export")),
        (3, "join", 0.5, join),
    ):
        seconds, p99 = beside_requests(data, seed, work)
        rate = records * 1024 * share / seconds
        print(f"{name}: {rate / 1e6:.0f} MB/s, {rate / BYTES_PER_SECOND:.2f} of the disk", end="; ")
        print(f"p99 {p99 / baseline:.2f} times that of requests alone", flush=True)


def main() -> None:
    """Start a node, measure it, and remove it."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", type=Path, help="the directory of atoll and loadgen")
    parser.add_argument("--records", type=int, default=400_000)
    arguments = parser.parse_args()
    os.environ["PATH"] = f"{arguments.binaries.resolve()}:{os.environ['PATH']}"
    with contextlib.ExitStack() as stack:
        root = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="atoll-cloud-disk.")))
        stack.enter_context(contextlib.chdir(root))
        os.environ["ATOLL_PROFILE"] = str(root / "cluster/client.toml")
        Path("topology.toml").write_text(TOPOLOGY)
        group = Path("/sys/fs/cgroup/blkio", root.name)
        group.mkdir()
        stack.callback(group.rmdir)
        log = stack.enter_context(Path("log").open("w"))
        command = ["atoll", "dev", "--dir", "cluster", "--topology", "topology.toml"]
        dev = stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log))
        stack.callback(dev.send_signal, signal.SIGINT)
        while "ready" not in Path("log").read_text() and dev.poll() is None:
            time.sleep(0.2)
        measure(root / "cluster", group, arguments.records)


if __name__ == "__main__":
    main()
