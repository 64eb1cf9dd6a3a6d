"""Measures the capacity of a cluster, and then offers multiples of it.

One client sends half the capacity before, during and after a spike. A second one adds the rest.
"""

import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from clusters import Failure, note
from limited import LimitedCluster
from outcomes import BASE_LOAD, Outcome, Second, Step
from senders import DEADLINE_SECONDS, send, set_up
from tally import REFUSED, UNKNOWN, Tally, total

# Rates omit the last half second of a run, which includes all later replies.
CLOSED_SECONDS = 4.5
NORMAL_SECONDS = 6.5
SPIKE_SECONDS = 10
LEAD_SECONDS = 1
# The second client connects to a busy cluster, and loadgen waits up to 5 s for its status.
CONNECT_SECONDS = 1
CONNECT_SECONDS_MAX = 7
ONSET_SECONDS = 2
STATUS_AT_SECONDS = 8
RECOVERY_SECONDS = 5
RECOVERED_SECONDS = 2
IDLE_SECONDS = 0.3
# Long enough that admission control does not lower the measured capacity.
CLOSED_DEADLINE_SECONDS = 10
CLOSED_GAIN_MIN = 1.05


def measure(cluster: LimitedCluster, loads: Iterable[float], outcome: Outcome) -> None:
    """Fills `outcome`, which keeps the completed steps after a failure."""
    set_up(cluster)
    outcome.capacity = find_capacity(cluster)
    for load in sorted({BASE_LOAD, *loads}):
        wait_for_backlog(cluster)
        offer = _spike if load > 1 else _steady
        step = offer(cluster, outcome.capacity, load)
        outcome.steps.append(step)
        note(f"{outcome.name}: offered {step.offered:.2f}, successes {step.successes:.2f}")


def find_capacity(cluster: LimitedCluster) -> float:
    """Doubles the callers until the rate stops rising, or most requests exceed the deadline."""
    best, callers = 0.0, cluster.cell.callers
    while True:
        run = send(cluster, f"--closed {callers}", CLOSED_SECONDS, CLOSED_DEADLINE_SECONDS)
        counted = run.seconds[1:-1]
        tally = total(counted)
        rate, median = tally.successes / len(counted), tally.quantile(0.5)
        if median is None:
            raise Failure(f"no request of {callers} callers succeeded: {dict(tally.errors)}")
        note(f"{cluster.cell.name}: {callers} callers, {rate:.0f}/s, median {median:.0f} ms")
        if rate < best * CLOSED_GAIN_MIN or median > DEADLINE_SECONDS * 1000:
            return max(best, rate)
        best, callers = rate, callers * 2


def wait_for_backlog(cluster: LimitedCluster) -> None:
    """A backlog of the previous step would take capacity from the next."""

    def is_caught_up() -> bool:
        return not any(link["backlog_hints"] for link in cluster.report("status")["replication"])

    def is_idle() -> bool:
        before = cluster.usage()
        time.sleep(IDLE_SECONDS)
        used = cluster.usage() - before
        return used.cpu / used.seconds < cluster.cell.cores * len(cluster.nodes) / 2

    if cluster.cell.cores:
        cluster.until("idle nodes", is_idle)
    if cluster.cell.link_kbit:
        cluster.until("replication", is_caught_up)


def _steady(cluster: LimitedCluster, capacity: float, load: float) -> Step:
    seconds = send(cluster, f"--rate {load * capacity:.0f}", NORMAL_SECONDS).seconds
    return _summarize(load, capacity, seconds, len(seconds))


def _spike(
    cluster: LimitedCluster, capacity: float, load: float, slack: int = CONNECT_SECONDS
) -> Step:
    length = LEAD_SECONDS + slack + SPIKE_SECONDS + RECOVERY_SECONDS + RECOVERED_SECONDS
    with ThreadPoolExecutor() as pool:
        first = pool.submit(send, cluster, f"--rate {BASE_LOAD * capacity:.0f}", length)
        time.sleep(LEAD_SECONDS)
        pace = f"--rate {(load - BASE_LOAD) * capacity:.0f}"
        second = pool.submit(send, cluster, pace, SPIKE_SECONDS)
        busy = _machine_busy(STATUS_AT_SECONDS)
        status = cluster.status()
    base, extra = first.result(), second.result()
    lead = round(extra.began - base.began)
    if not 0 <= lead < length - SPIKE_SECONDS - RECOVERY_SECONDS:
        reason = f"the second client started {lead} s after the first"
        if slack == CONNECT_SECONDS_MAX:
            raise Failure(f"{reason}; use an idle machine, or fewer --jobs")
        note(f"{cluster.cell.name}: {reason}; repeating load {load:g}")
        wait_for_backlog(cluster)
        return _spike(cluster, capacity, load, CONNECT_SECONDS_MAX)
    seconds = base.seconds[lead:]
    for index, tally in enumerate(extra.seconds):
        seconds[index] = total([seconds[index], tally])
    step = _summarize(load, capacity, seconds, SPIKE_SECONDS)
    step.machine_busy = busy
    step.status, step.status_details = status
    step.recovered = Second.of(total(seconds[SPIKE_SECONDS + RECOVERY_SECONDS :]))
    return step


def _machine_busy(seconds: float) -> float:
    """The share of the next seconds in which the cores were neither idle nor at a low priority."""

    def ticks() -> list[int]:
        return [int(word) for word in Path("/proc/stat").read_text().split()[1:9]]

    before = ticks()
    time.sleep(seconds)
    spent = [new - old for new, old in zip(ticks(), before, strict=True)]
    _, nice, _, idle, iowait, *_ = spent
    return 1 - (nice + idle + iowait) / sum(spent)


def _summarize(load: float, capacity: float, seconds: list[Tally], end: int) -> Step:
    """`end` is the number of seconds at `load`."""
    whole = seconds[ONSET_SECONDS : end - 1]
    rates, ended = total(whole), total(seconds[ONSET_SECONDS:end])
    refused, unknown = ended.errors[REFUSED], ended.errors[UNKNOWN]
    return Step(
        load=load,
        offered=rates.sent / len(whole) / capacity,
        successes=rates.successes / len(whole) / capacity,
        refused=ended.share(refused),
        unknown=ended.share(unknown),
        other_errors=ended.share(ended.errors.total() - refused - unknown),
        p99_ms=ended.quantile(0.99),
        timeline=[Second.of(tally) for tally in seconds],
    )
