#!/usr/bin/env python3
"""Compare transfers with etcd's Txn on three nodes, and measure them across three regions.

Needs Linux, Go and etcd. Prints Markdown tables, and exits with 1 if Atoll is slower than etcd.
transfers.md describes the method.
"""

import argparse
import json
import sys
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from math import inf, nan
from pathlib import Path
from statistics import median
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1]))
sys.path.append(str(Path(__file__).resolve().parents[1] / "performance"))

from clusters import REGIONS, note, one_datacenter, three_regions
from harness import CORES, Sample, Shapes, alternate, fastest, run, scratch
from store_atoll import EXIT_MISSED, Atoll
from store_etcd import Members

TARGET = 1.0
# With 1,024 transfers in flight, 4% of Atoll's share an account with another one.
KEYS = 100_000
CALLERS = [64, 256, 1024, 4096]
WARMUP_SHARE = 0.2
# Of a run whose rate counts.
FAILED_SHARE_MAX = 0.001
# Each connection of loadgen's HTTP client needs a file, and carries one request at a time.
HTTP_CALLERS_MAX = 512
RTT_MS = 85
# A transfer across regions takes this much longer to measure than one on loopback.
REGION_SECONDS_FACTOR = 6
NATIVE, HTTP, ETCD = "Atoll", "Atoll, HTTP", "etcd"


@dataclass(frozen=True)
class Case:
    """Transfers in a keyspace that has a replica in each region."""

    name: str
    regions: int
    callers: int
    accounts: str


# One account is in 99.9% of the transfers, and the other one is cold.
HOT = f"--keys {KEYS} --dist hotspot:{1 / KEYS:f}:0.999"
CASES = [
    Case("uncontended", 3, 3, f"--keys {KEYS} --dist uniform"),
    Case("one hot key", 1, 3, HOT),
    Case("one hot key", 3, 3, HOT),
    Case("100 accounts", 3, 12, "--keys 100 --dist uniform"),
    Case("10 accounts", 3, 6, "--keys 10 --dist uniform"),
    Case("3 accounts", 3, 3, "--keys 3 --dist uniform"),
]


class Bank(Atoll):
    """A cluster with a serial keyspace."""

    def __init__(self, stack: ExitStack, build: Path, topology: str, *options: str) -> None:
        super().__init__(stack, build, topology, *options)
        self.atoll("keyspace", "create", "bank", "--kind", "serial")

    def transfer(self, options: str, seconds: float, *environment: str) -> Any:
        """The report of one run of loadgen."""
        self.runs += 1
        command = [
            "env",
            f"ATOLL_PROFILE={self.profile}",
            *environment,
            str(self.build / "loadgen"),
            "run",
        ]
        command += f"--keyspace bank --mix transfer=1 --level QUORUM {options}".split()
        command += f"--warmup {WARMUP_SHARE * seconds * 1000:.0f}ms --deadline 10s".split()
        command += f"--duration {seconds * 1000:.0f}ms --seed {self.runs} --force -o json".split()
        command += ["--out", str(self.folder / f"run-{self.runs}")]
        report = json.loads(run(*command, allowed=(0, EXIT_MISSED)))
        if not report["valid"]:
            raise SystemExit(f"Atoll: invalid run with {options}: {report['invalid']}")
        return report

    def uncontended(self, options: str, environment: list[str], seconds: float) -> Sample:
        """One run on random accounts. It counts as 0 per second if too many transfers fail."""
        report = self.transfer(f"--keys {KEYS} --dist uniform {options}", seconds, *environment)
        if failed(report) > FAILED_SHARE_MAX * sum(series["ok"] for series in report["series"]):
            note(f"  failed with {options}: {[series['errors'] for series in report['series']]}")
            return Sample(0, nan)
        return Sample(report["throughput"], nan, percentile(report, 50), percentile(report, 99))

    def native_shapes(self, callers: list[int]) -> Shapes:
        """Closed loops with one client thread, and with one per core."""
        return {
            f"{count} callers, {threads} threads": partial(
                self.uncontended, f"--closed {count}", [f"TOKIO_WORKER_THREADS={threads}"]
            )
            for count in callers
            for threads in sorted({1, CORES})
        }

    def http_shapes(self, callers: list[int]) -> Shapes:
        """Closed loops that use the gateways of all nodes in turn."""
        exports = self.exports()
        targets = " ".join(f"--target {url}" for url in exports["ATOLL_HTTP_ALL"].split(","))
        login = [f"LOADGEN_PASSWORD={exports['ATOLL_PASSWORD']}"]
        return {
            f"{count} callers": partial(self.uncontended, f"--closed {count} {targets}", login)
            for count in sorted({min(count, HTTP_CALLERS_MAX) for count in callers})
        }


def failed(report: Any) -> int:
    """The number of failed transfers."""
    return sum(sum(series["errors"].values()) for series in report["series"])


def percentile(report: Any, rank: int) -> float:
    """The latency in ms at the slowest region or gateway. A failure counts as infinitely slow."""
    return max(float(series["ranked_ms"][f"p{rank}"] or inf) for series in report["series"])


def etcd_shapes(stack: ExitStack, callers: list[int]) -> Shapes:
    """Starts etcd. Its callers share one or four connections to the leader, or one to each member."""
    client = scratch(stack) / "client"
    run("go", "build", "-C", Path(__file__).with_suffix(""), "-buildvcs=false", "-o", client)
    etcd = Members(stack)

    def send(target: str, connections: int, count: int, seconds: float) -> Sample:
        endpoints = etcd.leader() if target == "leader" else ",".join(etcd.members)
        options = f"-endpoints {endpoints} -connections {connections} -callers {count} -keys {KEYS}"
        options += f" -warmup {WARMUP_SHARE * seconds:f}s -duration {seconds:f}s"
        return Sample(cpu=nan, **json.loads(run(client, *options.split())))

    return {
        f"{count} callers, {target} x {connections}": partial(send, target, connections, count)
        for count in callers
        for target, connections in [("leader", 1), ("leader", 4), ("all", 3)]
    }


def compare(build: Path, callers: list[int], rounds: int, seconds: float) -> float:
    """Prints the table for three nodes, and returns the ratio of Atoll's rate to etcd's."""
    with ExitStack() as stack:
        bank = Bank(stack, build, one_datacenter(3))
        shapes = {NATIVE: bank.native_shapes(callers), HTTP: bank.http_shapes(callers)}
        shapes[ETCD] = etcd_shapes(stack, callers)
        for of_store in shapes.values():
            # The first run of a store meets empty tables and cold caches.
            next(iter(of_store.values()))(seconds)
        best = {name: fastest(name, of_store, seconds / 2) for name, of_store in shapes.items()}
        samples = alternate("transfers", best, rounds, seconds)
    print(f"Three nodes on {CORES} cores; {run('etcd', '--version').splitlines()[0]}\n")
    print("| store | best load | transfers/s | ratio to etcd (range) | p50 ms | p99 ms |")
    print("|---|---|---|---|---|---|")
    ratios = {}
    for name, own in samples.items():
        [shape] = (shape for shape, driver in shapes[name].items() if driver is best[name])
        each = [ours.rate / theirs.rate for ours, theirs in zip(own, samples[ETCD], strict=True)]
        ratios[name] = median(each)
        print(
            f"| {name} | {shape} | {median(sample.rate for sample in own):,.0f} "
            f"| {ratios[name]:.2f} ({min(each):.2f} to {max(each):.2f}) "
            f"| {median(sample.p50 for sample in own):.1f} "
            f"| {median(sample.p99 for sample in own):.1f} |"
        )
    print(flush=True)
    return ratios[NATIVE]


def across_regions(build: Path, seconds: float) -> None:
    """Prints the table for three regions."""
    print(f"Three regions, {RTT_MS} ms apart\n")
    print("| case | regions | callers | transfers/s | p50 ms (round trips) | p99 | failed |")
    print("|---|---|---|---|---|---|---|")
    with ExitStack() as stack:
        bank = Bank(stack, build, three_regions(RTT_MS), "--wan")
        for number, case in enumerate(CASES):
            options = f"{case.accounts} --key-prefix case{number}: --closed {case.callers}"
            options += f" --client-dc {','.join(REGIONS[: case.regions])}"
            report = bank.transfer(options, seconds)
            times = (percentile(report, rank) for rank in (50, 99))
            latencies = " | ".join(f"{ms:,.0f} ({ms / RTT_MS:.1f})" for ms in times)
            print(
                f"| {case.name} | {case.regions} | {case.callers} | {report['throughput']:.1f} "
                f"| {latencies} | {failed(report)} |",
                flush=True,
            )


def main() -> None:
    """Run the selected parts."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", type=Path, help="the folder with atoll and loadgen")
    parser.add_argument("--only", choices=["etcd", "regions"])
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=5, help="of each round and store")
    parser.add_argument("--callers", type=int, nargs="+", default=CALLERS, help="to try")
    arguments = parser.parse_args()
    build, ratio = arguments.build.resolve(), inf
    if arguments.only != "regions":
        ratio = compare(build, arguments.callers, arguments.rounds, arguments.seconds)
    if arguments.only != "etcd":
        across_regions(build, REGION_SECONDS_FACTOR * arguments.seconds)
    if ratio < TARGET:
        sys.exit(f"Atoll has {ratio:.2f} of etcd's rate, which is below the target")


if __name__ == "__main__":
    main()
