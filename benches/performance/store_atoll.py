"""A cluster of `atoll dev` with production memory settings, driven by the same build's loadgen."""

import json
import re
import shlex
import time
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Any

from harness import (
    CORES,
    IN_FLIGHT,
    VALUE_BYTES,
    Sample,
    Shapes,
    attempts,
    cpu_seconds,
    note,
    register,
    run,
    scratch,
    server,
)

# loadgen's exit code for a run that missed its rate or had errors. It still prints a report.
EXIT_MISSED = 8
# An idle node leaves a memtable of 1 MiB alone.
UNSORTED_BYTES_MAX = 2 << 20
CPU_SAMPLE_SECONDS = 0.04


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


def one_datacenter(nodes: int) -> str:
    """A topology in which every node has every key."""
    return f'cluster = "bench"\n[[dc]]\nname = "eu"\nreplication_factor = {nodes}\n' + "".join(
        f'[[node]]\nid = "eu-{n}"\ndc = "eu"\nrack = "r{n}"\n' for n in range(1, nodes + 1)
    )


class Atoll:
    """A new cluster, which runs until `stack` closes."""

    def __init__(self, stack: ExitStack, build: Path, topology: str, *options: str) -> None:
        self.build = build
        self.folder = scratch(stack)
        self.home = self.folder / "cluster"
        self.profile = f"ATOLL_PROFILE={self.home / 'client.toml'}"
        self.runs = 0
        file = self.folder / "topology.toml"
        file.write_text(topology)
        command = [str(build / "atoll"), "dev", "--topology", str(file), "--dir", str(self.home)]
        stack.enter_context(server([*command, "--no-restart", *options], "curl"))
        register(stack, self.pids)
        if len(self.nodes()) > 1:  # A single node already has the defaults.
            self._use_default_memory()

    def nodes(self) -> Any:
        """The name, process and data directory of each node."""
        return json.loads((self.home / "nodes.json").read_text())

    def pids(self) -> list[int]:
        """The processes of the nodes."""
        return [node["pid"] for node in self.nodes()]

    def command(self, *arguments: str | Path) -> str:
        """The output of `atoll`."""
        return run("env", self.profile, self.build / "atoll", *arguments)

    def dev(self, *arguments: str) -> str:
        """The output of `atoll dev`."""
        return self.command("dev", *arguments, "--dir", self.home)

    def exports(self) -> dict[str, str]:
        """The URLs and the password. The first call creates the Redis databases."""
        return dict(word.split("=", 1) for word in shlex.split(self.dev("env")) if "=" in word)

    def timed(self, records: int, *arguments: str | Path) -> Sample:
        """Measures a command that handles this many records."""
        before = cpu_seconds(self.pids())
        start = time.monotonic()
        self.command(*arguments)
        rate = records / (time.monotonic() - start)
        spent = cpu_seconds(self.pids()) - before
        return Sample(rate, spent / records)

    def fill(self, work: Workload) -> Sample:
        """Writes every key once."""
        return self.loadgen(f"load {work.data()} --level {work.level} --closed 512")

    def wait_until_sorted(self) -> None:
        """Waits for the flush and the sorting that an idle node starts ten seconds after a load."""
        for _ in attempts("sorted values"):
            nodes = json.loads(self.command("status", "--storage", "-o", "json"))["nodes"]
            if "unsorted_bytes" not in nodes[0]:  # An older release does neither.
                return
            left = (node["unsorted_bytes"] + node["memtable_bytes"] for node in nodes)
            if max(left) <= UNSORTED_BYTES_MAX:
                return
            time.sleep(0.5)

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

    def loadgen(self, options: str, threads: int = CORES) -> Sample:
        """Runs loadgen. CPU time is that of the measured phase, without the warm-up."""
        self.runs += 1
        out = self.folder / f"run-{self.runs}"
        command = ["env", self.profile, f"TOKIO_WORKER_THREADS={threads}"]
        command += [str(self.build / "loadgen"), *options.split(), "--out", str(out)]
        command += f"--seed {self.runs} --deadline 10s -o json".split()
        pids = self.pids()
        readings = [(time.time(), cpu_seconds(pids))]
        with ThreadPoolExecutor() as pool:
            running = pool.submit(run, *command, allowed=(0, EXIT_MISSED))
            while not running.done():
                wait([running], CPU_SAMPLE_SECONDS)
                readings.append((time.time(), cpu_seconds(pids)))
        report = json.loads(running.result())
        series = _checked(report)
        start = datetime.fromisoformat(report["began"].replace("Z", "+00:00")).timestamp()
        spent = _at(readings, start + report["seconds"]) - _at(readings, start)
        latency = series["latency_ms"]
        return Sample(report["throughput"], spent / series["ok"], latency["p50"], latency["p99"])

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
        for _ in attempts("all nodes to be up"):
            with suppress(SystemExit):
                self.command("status", "--check")
                break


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
