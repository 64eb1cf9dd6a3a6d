"""A cluster of `atoll dev` with production memory settings, driven by the same build's loadgen."""

import json
import re
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Any

from clusters import DevCluster, cpu_seconds, note
from harness import (
    COMMAND_SECONDS_MAX,
    CORES,
    IN_FLIGHT,
    VALUE_BYTES,
    Sample,
    Shapes,
    attempts,
    background_seconds,
    register,
    run,
    scratch,
    stay_idle,
)

# loadgen's exit code for a run that missed its rate or had errors. It still prints a report.
EXIT_MISSED = 8
# An idle node leaves a memtable of 1 MiB alone.
UNSORTED_BYTES_MAX = 2 << 20
CPU_SAMPLE_SECONDS = 0.04
# A node starts the last of its deferred work about ten seconds after the last write.
DEFERRAL_SECONDS = 11
# A status query costs about as much CPU time as an idle second, so only idle nodes are asked.
IDLE_SECONDS = 0.5


@dataclass(frozen=True)
class Workload:
    """What loadgen sends. Keys are chosen uniformly."""

    operation: str
    level: str
    keys: int
    keyspace: str = "default"
    value: str = f"fixed:{VALUE_BYTES}"

    def data(self) -> str:
        """The options that describe the records."""
        return f"--keyspace {self.keyspace} --keys {self.keys} --value {self.value}"


class Overloaded(SystemExit):
    """Requests failed, or loadgen could not keep its rate."""


class Atoll(DevCluster):
    """A new cluster, which runs until `stack` closes."""

    def __init__(self, stack: ExitStack, build: Path, topology: str, *options: str) -> None:
        super().__init__(build / "atoll", scratch(stack), COMMAND_SECONDS_MAX, topology, *options)
        stack.callback(self.close)
        self.build = build
        self.runs = 0
        # The nodes' CPU time when the last measured run ended.
        self.cpu_after_run = 0.0
        # The wall-clock time at which the last run of loadgen ended.
        self.ended = 0.0
        register(stack, self.pids)
        if len(self.nodes()) > 1:  # A single node already has the defaults.
            self._use_default_memory()

    def timed(self, records: int, *arguments: str | Path) -> Sample:
        """Measures a command that handles this many records."""
        pids = self.pids()
        before, background = cpu_seconds(pids), background_seconds(pids)
        start = time.monotonic()
        self.atoll(*arguments)
        rate = records / (time.monotonic() - start)
        self.cpu_after_run = cpu_seconds(pids)
        spent = self.cpu_after_run - before
        foreground = spent - (background_seconds(pids) - background)
        return Sample(rate, spent / records, foreground=foreground / records)

    def fill(self, work: Workload) -> Sample:
        """Writes every key once."""
        return self.loadgen(f"load {work.data()} --level {work.level} --closed 512")

    def storage(self) -> Any:
        """The state and the counters of each node's storage engine."""
        return self.report("status", "--storage")["nodes"]

    def wait_until_settled(self) -> None:
        """Waits until the nodes have flushed and sorted all values, and are idle."""
        pids = self.pids()
        earlier = None
        for _ in attempts("the end of deferred work"):
            background_seconds(pids)  # Threads must be read before they end.
            if not stay_idle(pids, IDLE_SECONDS):
                continue
            nodes = self.storage()
            # A node that waits for its disk looks idle, so the counters must stand still too.
            work = [(node["flushes"], node["compactions"], node["relocations"]) for node in nodes]
            if all(map(_is_sorted, nodes)) and work == earlier:
                return
            earlier = work

    def settled(self, sample: Sample, records: int) -> Sample:
        """Waits for the work that the last run has deferred, and adds it to that run's sample."""
        self.wait_for_deferred_work()
        deferred = cpu_seconds(self.pids()) - self.cpu_after_run
        return replace(sample, cpu=sample.cpu + deferred / records)

    def meter_background(self) -> Callable[[], float]:
        """Starts a meter, which returns the background CPU time per write once all has settled."""

        def writes() -> int:
            # Every node logs every write, including those of a warm-up.
            return min(int(node["entries"]) for node in self.storage())

        def finish() -> float:
            self.wait_for_deferred_work()
            spent = (background_seconds(self.pids()) - before) / (writes() - written)
            if not spent:
                raise SystemExit("no background time was found: use a kernel with schedstat files")
            note(f"  background work: {spent * 1e6:.1f} µs per write")
            return spent

        before, written = background_seconds(self.pids()), writes()
        return finish

    def warm(self, work: Workload) -> None:
        """Four random gets per key bring 98% of them into the cache."""
        load = f"--closed 256 --warmup 0s --ops {4 * work.keys} --force"
        self.loadgen(f"run {work.data()} --mix get=1 --level {work.level} {load}")

    def send(self, work: Workload, load: str, seconds: float, warmup: float = 0.15) -> Sample:
        """One run under `load`, such as `--rate 1k`. `warmup` is a share of `seconds`."""
        return self._send(work, load, max(1, CORES // 2), warmup, seconds)

    def shapes(self, work: Workload) -> Shapes:
        """Closed loops with one client thread, and with one per core."""
        # Each loadgen process reads a key before its first put to it.
        warmup = 1.3 if work.operation == "put" else 0.15
        return {
            f"threads {count}": partial(self._send, work, f"--closed {IN_FLIGHT}", count, warmup)
            for count in sorted({1, CORES})
        }

    def loadgen_command(
        self, options: str, threads: int = CORES, deadline: str = "10s"
    ) -> list[str]:
        """The command of the next run, which has its own seed and prints a JSON report."""
        self.runs += 1
        command = ["env", f"ATOLL_PROFILE={self.profile}", f"TOKIO_WORKER_THREADS={threads}"]
        command += [str(self.build / "loadgen"), *options.split()]
        command += ["--out", str(self.folder / f"run-{self.runs}")]
        command += ["--deadline", deadline] if deadline else []
        return command + f"--seed {self.runs} -o json".split()

    def loadgen(self, options: str, threads: int = CORES) -> Sample:
        """Runs loadgen. CPU time is that of the measured phase, without the warm-up."""
        command = self.loadgen_command(options, threads)
        pids = self.pids()
        readings = [(time.time(), cpu_seconds(pids))]
        background = [(time.time(), background_seconds(pids))]
        with ThreadPoolExecutor() as pool:
            running = pool.submit(run, *command, allowed=(0, EXIT_MISSED))
            while not running.done():
                wait([running], CPU_SAMPLE_SECONDS)
                readings.append((time.time(), cpu_seconds(pids)))
                background.append((time.time(), background_seconds(pids)))
        report = json.loads(running.result())
        series = _checked(report)
        start = datetime.fromisoformat(report["began"]).timestamp()
        end = start + report["seconds"]
        self.ended, self.cpu_after_run = end, _at(readings, end)
        cpu, aside = (
            (_at(of, end) - _at(of, start)) / series["ok"] for of in (readings, background)
        )
        latency = series["latency_ms"]
        return Sample(report["throughput"], cpu, latency["p50"], latency["p99"], cpu - aside)

    def wait_for_deferred_work(self) -> None:
        """Waits until the work that follows writes has begun, and then until it has ended."""
        for _ in range(DEFERRAL_SECONDS):
            background_seconds(self.pids())  # Threads must be read before they end.
            time.sleep(1)
        self.wait_until_settled()

    def _send(
        self, work: Workload, load: str, threads: int, warmup: float, seconds: float
    ) -> Sample:
        times = f"--warmup {warmup * seconds * 1000:.0f}ms --duration {seconds * 1000:.0f}ms"
        requests = f"--mix {work.operation}=1 --level {work.level}"
        return self.loadgen(f"run {work.data()} {requests} {load} {times} --force", threads)

    def _use_default_memory(self) -> None:
        for config in self.home.rglob("atoll.toml"):
            limits = r"(?m)^(memtable_bytes_max|cache_bytes) =.*\n"
            text, count = re.subn(limits, "", config.read_text())
            if count != 2:
                raise SystemExit(f"{config} does not have the expected memory limits")
            config.write_text(text)
        for dc in sorted({node["dc"] for node in self.nodes()}):
            self.dev("stop", dc)
            self.dev("start", dc)
        self.wait_healthy()


def _is_sorted(node: Any) -> bool:
    if "unsorted_bytes" not in node:  # An older release neither sorts nor flushes when idle.
        return True
    left = node["unsorted_bytes"] + node["memtable_bytes"]
    return left <= UNSORTED_BYTES_MAX and not node["memtables_sealed"]


def _checked(report: Any) -> Any:
    """The only series of a report without failed requests and misses."""
    if not report["valid"] or not report["series"]:
        raise Overloaded(f"Atoll: invalid run: {report['invalid']}")
    [series] = report["series"]
    if series["errors"]:
        raise Overloaded(f"Atoll: failed requests: {series}")
    if series["facts"]["missing"]:
        raise SystemExit(f"Atoll: missing keys: {series}")
    if (share := series["facts"]["context_reads"] / series["ok"]) > 0.1:
        note(f"  {share:.0%} of the puts read their context first")
    return series


def _at(readings: list[tuple[float, float]], moment: float) -> float:
    """Interpolates between readings of a counter."""
    for (start, low), (end, high) in pairwise(readings):
        if moment <= end:
            return low + (high - low) * (moment - start) / (end - start)
    return readings[-1][1]
