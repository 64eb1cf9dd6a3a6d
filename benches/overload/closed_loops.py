"""Compares two builds with clients that wait for their replies."""

import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

from batches import send_batch, send_pipeline
from clusters import Failure, note
from limited import LimitedCluster
from senders import send, set_up
from spikes import CLOSED_DEADLINE_SECONDS, wait_for_backlog
from tally import describe, total

# The sender and the number of keys, by workload.
BATCHES = {"batch": (send_batch, 800), "pipeline": (send_pipeline, 1200)}
# One batch takes only a few syncs or round trips, so its rate varies more than the target allows.
BATCH_ROUNDS = 3
RATIO_MIN = 0.9
WARMUP_CALLERS = 32
WARMUP_SECONDS = 4


@dataclass(frozen=True)
class Result:
    """Successes per second, and errors by kind."""

    rate: float
    errors: Counter[str]


@dataclass(frozen=True)
class Row:
    """One client against both builds."""

    client: str
    baseline: Result
    build: Result

    @property
    def is_missed(self) -> bool:
        is_worse = bool(self.build.errors) or self.build.rate < RATIO_MIN * self.baseline.rate
        return is_worse and not self.baseline.errors

    @property
    def ratio(self) -> str:
        return f"{self.build.rate / self.baseline.rate:.2f}" if self.baseline.rate else "-"


@dataclass
class Comparison:
    """One cell. It keeps the completed rows after a failure."""

    name: str
    rows: list[Row] = field(default_factory=list)
    failure: str = ""


def compare(
    baseline: LimitedCluster, build: LimitedCluster, callers: list[int], seconds: int
) -> Iterator[Row]:
    """The builds take turns, because refused callers would take CPU time from the other build."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(_prepare, (baseline, build)))
    if build.cell.workload in BATCHES:
        _, keys = BATCHES[build.cell.workload]
        yield Row(f"{keys:,} keys", _batch(baseline), _batch(build))
        return
    for count in sorted(callers):
        note(f"{build.cell.name}: {count} callers")
        yield Row(f"{count} callers", _loop(baseline, count, seconds), _loop(build, count, seconds))


def missed_targets(comparison: Comparison) -> Iterator[str]:
    if comparison.failure:
        yield f"{comparison.name}: {comparison.failure}"
    for row in comparison.rows:
        if row.is_missed:
            errors = describe(row.build.errors) or "no errors"
            yield f"{comparison.name} with {row.client}: {row.ratio} of the rate, {errors}"


def print_table(comparisons: list[Comparison]) -> None:
    print("| cell | client | baseline/s | errors | build/s | errors | ratio | target |")
    print("|---" * 8 + "|")
    for comparison in comparisons:
        for row in comparison.rows:
            columns = [comparison.name, row.client]
            for result in (row.baseline, row.build):
                columns += [f"{result.rate:,.0f}", describe(result.errors) or "-"]
            verdict = "none" if row.baseline.errors else "**missed**" if row.is_missed else "met"
            print("|", " | ".join([*columns, row.ratio, verdict]), "|")
    print()


def _prepare(cluster: LimitedCluster) -> None:
    """The warm-up lets the nodes acquire leases, and measure the limited disk or link."""
    set_up(cluster)
    send(cluster, f"--closed {WARMUP_CALLERS}", WARMUP_SECONDS, CLOSED_DEADLINE_SECONDS)


def _loop(cluster: LimitedCluster, callers: int, seconds: int) -> Result:
    wait_for_backlog(cluster)
    run = send(cluster, f"--closed {callers}", seconds)
    tally = total(run.seconds)
    return Result(tally.successes / run.duration, tally.errors)


def _batch(cluster: LimitedCluster) -> Result:
    sender, keys = BATCHES[cluster.cell.workload]
    wait_for_backlog(cluster)
    # A baseline that fails for another reason than the load would remove the target.
    if errors := sender(cluster, 1):
        raise Failure(f"{cluster.program} cannot write a single key: {describe(errors)}")
    began = time.monotonic()
    for _ in range(BATCH_ROUNDS):
        errors += sender(cluster, keys)
    return Result((BATCH_ROUNDS * keys - errors.total()) / (time.monotonic() - began), errors)
