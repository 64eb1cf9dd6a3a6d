"""Runs loadgen with the workload of a cell."""

import itertools
import json
import subprocess
from dataclasses import dataclass
from typing import Any

from clusters import Failure
from limited import KEYSPACE, LimitedCluster
from tally import Tally, decode_histogram

DEADLINE_SECONDS = 1
KEYS_READ = 10_000
# So many that nearly every write creates a key.
KEYS_WRITTEN = 10**9
# More than a deadline's worth at any rate, so that the loop stays open.
IN_FLIGHT_MAX = 200_000
# Two clients together stay below a gateway's 4,096 connections.
CONNECTIONS_PER_NODE_MAX = 2000
# loadgen's exit code for a run that missed its rate or had errors. It still writes a report.
EXIT_MISSED = 8

_seeds = itertools.count(1)


@dataclass(frozen=True)
class Run:
    """The Unix time of a client's start, and its seconds. The last includes all later replies."""

    began: float
    seconds: list[Tally]
    duration: float


def set_up(cluster: LimitedCluster) -> None:
    """Starts the cluster, and applies its limit once it has its data."""
    cluster.launch()
    if cluster.cell.workload == "get":
        _fill(cluster)
    cluster.restrict()


def _fill(cluster: LimitedCluster) -> None:
    """Writes the keys that gets read."""
    options = f"load --keyspace {KEYSPACE} --level ALL --closed 256 --deadline 30s"
    if tally_of(loadgen(cluster, options)["total"]).successes != KEYS_READ:
        raise Failure("loadgen could not write all keys")


def send(
    cluster: LimitedCluster, pace: str, seconds: float, deadline: int = DEADLINE_SECONDS
) -> Run:
    """Runs one client at `pace`, such as `--rate 500` or `--closed 64`."""
    cell = cluster.cell
    options = f"{pace} --keyspace {KEYSPACE} --level {cell.level} --seed {next(_seeds)}"
    options += " --mix get=1" if cell.workload == "get" else " --mix put=1 --blind"
    options += f" --warmup 0s --duration {seconds * 1000:.0f}ms --force --deadline {deadline}s"
    if cell.workload == "http":
        gateways = [node for node in cluster.nodes if node.dc == "eu"]
        options += "".join(f" --target http://{node.address}" for node in gateways)
        # Twice a gateway's share of the callers, or of the requests of one deadline.
        connections = 2 * int(pace.split()[1]) // len(gateways) + 1
        options += f" --connections {min(connections, CONNECTIONS_PER_NODE_MAX)}"
    report = loadgen(cluster, f"run {options} --max-inflight {IN_FLIGHT_MAX}")
    tallies = [tally_of(interval["sample"]) for interval in report["intervals"]]
    return Run(report["began_unix"], tallies, report["seconds"])


def loadgen(cluster: LimitedCluster, options: str, extra_seconds: float = 0) -> Any:
    """Returns the report of a run, which may exceed the cluster's timeout by `extra_seconds`."""
    if cluster.is_closed:
        raise Failure("the cluster was stopped")
    keys = KEYS_READ if cluster.cell.workload == "get" else KEYS_WRITTEN
    options += f" --keys {keys} --value fixed:{cluster.cell.value_bytes}"
    options += "" if cluster.cell.workload == "http" else " --client-dc eu"
    out = cluster.folder / f"run-{next(_seeds)}"
    program = cluster.program.with_name("loadgen")
    done = subprocess.run(
        [*cluster.on_client_cores, program, *options.split(), "--out", out],
        env=cluster.env | {"TOKIO_WORKER_THREADS": "1"},
        capture_output=True,
        text=True,
        check=False,
        timeout=cluster.timeout + extra_seconds,
    )
    if done.returncode not in (0, EXIT_MISSED):
        raise Failure(f"{program}: exit code {done.returncode}\n{done.stderr[-800:]}")
    return json.loads((out / "report.json").read_text())


def tally_of(sample: Any) -> Tally:
    """Converts a sample of loadgen's report."""
    tally = Tally(sent=decode_histogram(sample["scheduling"]).total())
    for series in sample["series"].values():
        if series["missing"]:
            raise Failure(f"{series['missing']} gets found no value")
        tally.errors.update(series["errors"])
        tally.latencies.update(decode_histogram(series["latency"]))
    return tally
