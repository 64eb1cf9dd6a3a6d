"""The turns of the `serial` benchmark for local reads, in three regions at unequal distances."""

import json
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from math import inf
from pathlib import Path
from typing import Any

from clusters import REGIONS, three_regions
from databases import database
from harness import run
from lone_requests import LoneRedis
from serial_figures import Bound, Figure, Readings, failures
from store_atoll import EXIT_MISSED, Atoll
from transfers import failed

# Those of topology/three-dcs.toml. A majority is 80 ms from eu, and the farthest region 120 ms.
RTT_MS = {("eu", "us"): 80, ("eu", "ap"): 120, ("us", "ap"): 100}
KEYS = 1000
DATA = f"--keyspace serial --keys {KEYS} --value fixed:100"
WRITE_PERCENTS = (0, 1, 10)
RATE = 500
# With local reads, each region gets each key three times, which leaves 5% of them unread.
WARMUP_SECONDS = {"quorum": 1, "local": 3 * KEYS * len(REGIONS) // RATE}
# The region that is lost, and the commands that take it away and bring it back.
LOST = "ap"
LOSSES = {
    "killed": (f"dev kill {LOST}", f"dev start {LOST}"),
    "cut off": (f"fault partition {LOST}", "fault heal"),
}
STALL_SECONDS_MAX = 1.5
# Long enough for several leases, and for the failure detector.
LOSS_SECONDS = 6


class LocalReads(Atoll):
    """One node in each region, and a serial keyspace whose option changes between runs."""

    def __init__(self, stack: ExitStack, build: Path, seconds: float) -> None:
        super().__init__(stack, build, three_regions(RTT_MS), "--wan")
        self.seconds = seconds
        self.redis_url = database(self, "serial").connection[1]
        run(*self.loadgen_command(f"load {DATA}"), allowed=(0, EXIT_MISSED))

    def mixes(self) -> Readings:
        """Gets and writes from all regions. The latencies are those of the client in eu."""
        readings: Readings = {}
        for mode in WARMUP_SECONDS:
            self.atoll("keyspace", "alter", "serial", "--reads", mode)
            for percent in WRITE_PERCENTS:
                readings |= self._mix(mode, percent)
        return readings

    def losses(self) -> Readings:
        """One caller in eu keeps writing a key while a region that holds leases is lost."""
        self.atoll("keyspace", "alter", "serial", "--reads", "local")
        readings = {}
        for how, (begin, end) in LOSSES.items():
            *_, second, longest = sorted(self._writes_during(begin))
            what = f"after a region with leases is {how}, s"
            readings[Figure(f"longest write {what}", Bound.AT_MOST, STALL_SECONDS_MAX)] = longest
            readings[Figure(f"second longest write {what}")] = second
            self._command(end)
            # The grantors would leave the region out for twice as long after each loss.
            for region in (region for region in REGIONS if region != LOST):
                self.dev("stop", region)
                self.dev("start", region)
            self.wait_healthy()
        return readings

    def _mix(self, mode: str, percent: int) -> Readings:
        mix = f"get={100 - percent},put={percent} --blind" if percent else "get=1"
        options = f"run {DATA} --mix {mix} --rate {RATE} --client-dc {','.join(REGIONS)} --force"
        options += f" --warmup {WARMUP_SECONDS[mode]}s --duration {self.seconds * 1000:.0f}ms"
        report = json.loads(run(*self.loadgen_command(options, 1), allowed=(0, EXIT_MISSED)))
        what = f"--reads {mode}, {percent}% writes"
        readings = {
            Figure(f"{what}: get p50, ms"): _ms(report, "get", 50),
            Figure(f"{what}: get p90, ms"): _ms(report, "get", 90),
        }
        if percent:
            readings[Figure(f"{what}: write p50, ms")] = _ms(report, "put", 50)
        if mode == "local":
            gets = (report["cluster"] or {}).get("local_reads")
            if not gets or not (total := gets["local_gets"] + gets["quorum_gets"]):
                raise SystemExit("the nodes have not reported their local reads")
            target = (Bound.AT_LEAST, 90) if percent <= 1 else (Bound.NONE, inf)
            readings[Figure(f"{what}: % local gets", *target)] = 100 * gets["local_gets"] / total
        return readings | {failures(what): 100 * failed(report) / report["arrivals"]}

    def _writes_during(self, loss: str) -> list[float]:
        """The seconds of each write. A failed one ends the section."""
        reads = f"run {DATA} --mix get=1 --rate 50 --client-dc {LOST} --duration 10m"
        with ExitStack() as stack:
            quiet = subprocess.DEVNULL
            command = self.loadgen_command(reads, 1)
            reader = stack.enter_context(subprocess.Popen(command, stdout=quiet, stderr=quiet))
            stack.callback(reader.kill)
            redis = LoneRedis(stack, self.redis_url)
            redis.median_ms(["SET stall 0"], 1)
            self.until(f"leases in {LOST}", self._has_leases)
            losing = stack.enter_context(ThreadPoolExecutor(1)).submit(self._command, loss)
            times, began = [], time.monotonic()
            while not losing.done() or time.monotonic() - began < LOSS_SECONDS:
                times.append(redis.median_ms(["SET stall 1"], 1) / 1000)
            losing.result()
        return times

    def _has_leases(self) -> bool:
        return any(
            len(holder["leases_from"]) == len(REGIONS) - 1
            for reads in self.report("status").get("local_reads", [])
            for holder in reads["holders"]
            if reads["dc"] == LOST
        )

    def _command(self, line: str) -> None:
        group, *words = line.split()
        if group == "dev":
            self.dev(*words)
        else:
            self.atoll(group, *words)


def _ms(report: Any, operation: str, rank: int) -> float:
    """A failure counts as infinitely slow, and so does a run without such a request."""
    for series in report["series"]:
        if series["series"].startswith(f"{operation}/") and series["series"].endswith("/eu"):
            return float(series["ranked_ms"][f"p{rank}"] or inf)
    return inf
