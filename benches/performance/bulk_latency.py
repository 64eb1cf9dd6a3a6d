"""The latency of a light application on one node, while bulk commands run."""

import json
import os
import shutil
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Event

from clusters import note, one_datacenter
from harness import VALUE_BYTES, run
from store_atoll import EXIT_MISSED, Atoll, Workload
from tables import Table, number

APPLICATION = "run --mix get=80,put=20 --dist uniform --rate 1000 --warmup 1s --force"


def measure(build: Path, records: int, seconds: float) -> Iterator[Table]:
    """The node has the first core. The application and the commands share the last."""
    table = Table("bulk", "beside | get: p99, p99.9 | put: p99, p99.9 | rows per second")
    work = Workload("put", "ONE", records, value=f"json:{VALUE_BYTES}")
    cores = sorted(os.sched_getaffinity(0))
    with ExitStack() as stack:
        stack.callback(os.sched_setaffinity, 0, cores)
        os.sched_setaffinity(0, cores[:1])
        cluster = Atoll(stack, build, one_datacenter(1))
        os.sched_setaffinity(0, cores[-1:])
        # Exports and backups go to memory, so that they do not share the node's disk.
        memory = Path(stack.enter_context(TemporaryDirectory(dir="/dev/shm")))
        rows = cluster.folder / "rows.jsonl"
        cluster.fill(work)
        cluster.atoll("export", "--file", rows)
        cluster.atoll("keyspace", "create", "other")
        cluster.wait_for_deferred_work()

        def atoll(*arguments: str | Path) -> None:
            run(
                "chrt",
                "--idle",
                "0",
                "env",
                f"ATOLL_PROFILE={cluster.profile}",
                build / "atoll",
                *arguments,
            )

        def backup() -> None:
            shutil.rmtree(memory / "backup", ignore_errors=True)
            atoll("backup", "create", memory / "backup", "-k", "default", "--no-encryption")

        def erase() -> None:
            for step in ("drop", "erase"):
                atoll("keyspace", step, "other", "--confirm", "other")

        def restore() -> None:
            name = f"copy-{time.monotonic_ns()}"
            atoll("backup", "restore", memory / "backup", "-k", "default", "--as", name)

        def once(label: str, command: Callable[[], object] = lambda: None) -> None:
            with ThreadPoolExecutor() as pool:
                running = pool.submit(command)
                table.add(label, *_latencies(cluster, work, seconds), "")
                running.result()
            note(f"  {table.rows[-1]}")

        def repeated(label: str, command: Callable[[], None]) -> None:
            ended = Event()
            with ThreadPoolExecutor() as pool:
                running = pool.submit(_repeat, command, ended)
                try:
                    latencies = _latencies(cluster, work, seconds)
                finally:
                    ended.set()
                table.add(label, *latencies, f"{number(records * running.result() / 1000)} k")
            note(f"  {table.rows[-1]}")

        once("nothing")
        repeated("export", lambda: atoll("export", "--file", memory / "rows.jsonl"))
        repeated("backup", backup)
        repeated("load", lambda: atoll("load", rows, "-k", "other"))
        once("a load's deferred work")
        once("erasure", erase)
        once("join", lambda: cluster.dev("add"))
        cluster.dev("remove", "eu-2")
        cluster.wait_for_deferred_work()
        repeated("restore", restore)
    yield table


def _repeat(command: Callable[[], None], ended: Event) -> float:
    """Returns the repetitions per second."""
    start, count = time.monotonic(), 0
    while not count or not ended.is_set():
        command()
        count += 1
    return count / (time.monotonic() - start)


def _latencies(cluster: Atoll, work: Workload, seconds: float) -> list[str]:
    """The 99th and 99.9th percentiles of gets, and those of puts."""
    options = f"{APPLICATION} {work.data()} --duration {seconds * 1000:.0f}ms"
    report = json.loads(run(*cluster.loadgen_command(options, 1), allowed=(0, EXIT_MISSED)))
    if failed := [series for series in report["series"] if series["errors"]]:
        raise SystemExit(f"Atoll: failed requests: {failed}")
    for reason in report["invalid"]:
        note(f"  the generator was late, which counts as latency: {reason}")
    latencies = {series["series"][:3]: series["latency_ms"] for series in report["series"]}
    return [
        ", ".join(number(latencies[op][at]) for at in ("p99", "p99.9")) + " ms"
        for op in ("get", "put")
    ]
