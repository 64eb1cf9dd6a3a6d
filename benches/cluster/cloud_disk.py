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
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

from clusters import DevCluster, one_datacenter

IOPS = 3000
BYTES_PER_SECOND = 125 << 20
TOPOLOGY = "partitions = 256\n" + one_datacenter(1)
TIMEOUT_SECONDS = 1800


def run(*command: str | Path) -> None:
    """Run a command, and discard its output."""
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL, timeout=TIMEOUT_SECONDS)


def is_sorted(cluster: DevCluster) -> bool:
    """Whether the node has rewritten its values."""
    [node] = cluster.report("status", "--storage")["nodes"]
    return bool(node["unsorted_bytes"] + node["memtable_bytes"] <= 1 << 20)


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


def measure(cluster: DevCluster, group: Path, records: int) -> None:
    """Load the node, limit its disk, and print the results."""
    data = ["--keys", str(records), "--value", "json:1k"]
    run("loadgen", "load", *data)
    cluster.until("sorted values", lambda: is_sorted(cluster))
    storage = cluster.home / "nodes/eu-1/data/storage"
    device = f"{os.major(storage.stat().st_dev)}:{os.minor(storage.stat().st_dev)}"
    (group / "blkio.throttle.read_iops_device").write_text(f"{device} {IOPS}")
    (group / "blkio.throttle.read_bps_device").write_text(f"{device} {BYTES_PER_SECOND}")
    (group / "cgroup.procs").write_text(str(cluster.pids()[0]))
    threading.Thread(target=evict, args=(storage,), daemon=True).start()

    def join() -> None:
        cluster.dev("add")
        cluster.atoll("topology", "show", "--wait")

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
    program = arguments.binaries.resolve() / "atoll"
    os.environ["PATH"] = f"{program.parent}:{os.environ['PATH']}"
    with contextlib.ExitStack() as stack:
        root = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="atoll-cloud-disk.")))
        stack.enter_context(contextlib.chdir(root))
        group = Path("/sys/fs/cgroup/blkio", root.name)
        group.mkdir()
        stack.callback(group.rmdir)
        cluster = DevCluster(program, root, TIMEOUT_SECONDS, TOPOLOGY)
        stack.callback(cluster.close)
        os.environ["ATOLL_PROFILE"] = str(cluster.profile)
        measure(cluster, group, arguments.records)


if __name__ == "__main__":
    main()
