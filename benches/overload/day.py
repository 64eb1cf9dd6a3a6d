"""Plays quiet traffic, a spike and quiet traffic against a cluster with autoscaling."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from dataclasses import replace
from pathlib import Path
from threading import Event
from typing import Any

from cells import DAY_CELL
from clusters import Failure, note
from day_record import SPIKE_LOAD, Census, Day, Mark, Plan, Traffic
from limited import KEYSPACE
from provider import ElasticCluster, Provider
from senders import DEADLINE_SECONDS, IN_FLIGHT_MAX, loadgen, set_up, tally_of
from spikes import find_capacity

# The two hours before a scale-in take 36 s.
HASTE = 200
# The spike and the time after it must end within a day, 432 s, or the forecast expects it again.
PHASE_SECONDS_MAX = 210
VERIFY_SECONDS_MAX = 300
CENSUS_SECONDS = 2


def play(build: Path, folder: Path, plan: Plan) -> Day:
    stopped = Event()
    with closing(ElasticCluster(build, folder, DAY_CELL)) as cluster, ThreadPoolExecutor() as pool:
        try:
            provider = Provider(cluster, is_reliable=plan.has_reliable_provider)
            serving = pool.submit(provider.serve, stopped)
            set_up(cluster)
            capacity = find_capacity(cluster)
            cluster.wait_healthy()
            cluster.atoll("scale", "set", "eu", f"--max={plan.per_rack_max}", f"--haste={HASTE}")
            counting = pool.submit(_count_nodes, cluster, stopped)
            report = _send(cluster, plan, capacity)
            with suppress(Failure):
                note(cluster.atoll("scale", "status"))
        finally:
            stopped.set()
        serving.result()
        counts = counting.result()
    began = report["began_unix"]
    # Later counts are omitted: the reads of the verification are load too, and may add servers.
    counts = [
        replace(each, at=each.at - began) for each in counts if each.at <= began + plan.seconds
    ]
    if not counts:
        raise Failure("the nodes could never be counted; see commands.log")
    return Day(
        plan=plan,
        began_unix=began,
        capacity=capacity,
        traffic=[_traffic(interval["sample"]) for interval in report["intervals"]],
        counts=counts,
        failures=[Mark(of.label, of.begin - began, of.end - began) for of in provider.failures],
        verification=report["verification"],
    )


def _send(cluster: ElasticCluster, plan: Plan, capacity: float) -> Any:
    quiet, peak = max(1, round(plan.quiet_load * capacity)), round(SPIKE_LOAD * capacity)
    note(f"day: {quiet}/s for {plan.seconds} s, with a spike of {peak}/s")
    # Inserts never overwrite a key, so the verification covers every write.
    options = f"run --verify --mix insert=1 --keyspace {KEYSPACE} --level {cluster.cell.level}"
    options += f" --traffic spike:{quiet}..{peak}:{plan.before}s..{plan.spike_end}s"
    options += f" --warmup 0s --duration {plan.seconds}s --force --deadline {DEADLINE_SECONDS}s"
    options += f" --max-inflight {IN_FLIGHT_MAX}"
    return loadgen(cluster, options, plan.seconds + VERIFY_SECONDS_MAX)


def _count_nodes(cluster: ElasticCluster, stopped: Event) -> list[Census]:
    counts = []
    while not stopped.is_set():
        try:
            ring = cluster.report("ring")
        except Failure as failure:
            note(f"day: cannot count the nodes: {failure}")
        else:
            alive = {node.name for node, of in list(cluster.running.items()) if of.poll() is None}
            owners = {row["node"] for row in ring["nodes"] if row["partitions"]}
            counts.append(Census(time.time(), ring["epoch"], len(alive), len(alive & owners)))
        stopped.wait(CENSUS_SECONDS)
    return counts


def _traffic(sample: Any) -> Traffic:
    tally = tally_of(sample)
    if sample["dropped"]:
        tally.errors["Dropped"] = sample["dropped"]
    messages = (series.get("first_error") for series in sample["series"].values())
    return Traffic(
        tally.sent, tally.successes, dict(tally.errors), next(filter(None, messages), "")
    )
