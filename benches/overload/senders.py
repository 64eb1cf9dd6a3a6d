"""Runs loadgen or the HTTP client with the workload of a cell."""

import itertools
import json
import subprocess
import sys
from collections import Counter
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from limited import KEYSPACE, LimitedCluster
from loopback import Failure
from tally import Tally, decode_histogram

DEADLINE_SECONDS = 1
KEYS_READ = 10_000
# So many that nearly every write creates a key.
KEYS_WRITTEN = 10**9
# More than a deadline's worth at any rate, so that the loop stays open.
IN_FLIGHT_MAX = 200_000
# loadgen's exit code for a run that missed its rate or had errors. It still writes a report.
EXIT_MISSED = 8

_seeds = itertools.count(1)


@dataclass(frozen=True)
class Run:
    """The Unix time of a client's start, and its seconds. The last includes all later replies."""

    began: float
    seconds: list[Tally]


def fill(cluster: LimitedCluster) -> None:
    """Writes the keys that gets read."""
    options = f"load --keyspace {KEYSPACE} --level ALL --closed 256 --deadline 30s"
    if _tally(_loadgen(cluster, options)["total"]).successes != KEYS_READ:
        raise Failure("loadgen could not write all keys")


def send(
    cluster: LimitedCluster, pace: str, seconds: float, deadline: int = DEADLINE_SECONDS
) -> Run:
    """Runs one client at `pace`, such as `--rate 500` or `--closed 64`."""
    cell = cluster.cell
    options = f"{pace} --keyspace {KEYSPACE} --level {cell.level} --seed {next(_seeds)}"
    if cell.workload == "http":
        options += f" --duration {seconds} --deadline {deadline} --value-bytes {cell.value_bytes}"
        ports = [str(node.port) for node in cluster.nodes if node.dc == "eu"]
        script = Path(__file__).with_name("http_puts.py")
        report = json.loads(_run(cluster, sys.executable, script, *options.split(), *ports))
        tallies = [
            Tally(sent, Counter(errors), Counter(dict(latencies)))
            for sent, errors, latencies in report["seconds"]
        ]
    else:
        options += " --mix get=1" if cell.workload == "get" else " --mix put=1 --blind"
        options += f" --warmup 0s --duration {seconds * 1000:.0f}ms --force --deadline {deadline}s"
        report = _loadgen(cluster, f"run {options} --max-inflight {IN_FLIGHT_MAX}")
        tallies = [_tally(interval["sample"]) for interval in report["intervals"]]
    return Run(report["began_unix"], tallies)


def _loadgen(cluster: LimitedCluster, options: str) -> Any:
    keys = KEYS_READ if cluster.cell.workload == "get" else KEYS_WRITTEN
    options += f" --client-dc eu --keys {keys} --value fixed:{cluster.cell.value_bytes}"
    out = cluster.folder / f"run-{next(_seeds)}"
    _run(cluster, cluster.program.with_name("loadgen"), *options.split(), "--out", out)
    return json.loads((out / "report.json").read_text())


def _run(cluster: LimitedCluster, *command: str | Path) -> str:
    if cluster.is_closed:
        raise Failure("the cluster was stopped")
    done = subprocess.run(
        [*cluster.on_client_cores, *command],
        env=cluster.env | {"TOKIO_WORKER_THREADS": "1"},
        capture_output=True,
        text=True,
        check=False,
        timeout=cluster.timeout,
    )
    if done.returncode not in (0, EXIT_MISSED):
        raise Failure(f"{command[0]}: exit code {done.returncode}\n{done.stderr[-800:]}")
    return done.stdout


def _tally(sample: Any) -> Tally:
    tally = Tally(sent=decode_histogram(sample["scheduling"]).total())
    for series in sample["series"].values():
        if series["missing"]:
            raise Failure(f"{series['missing']} gets found no value")
        tally.errors.update(series["errors"])
        tally.latencies.update(decode_histogram(series["latency"]))
    return tally
