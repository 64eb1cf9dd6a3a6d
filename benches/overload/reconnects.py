"""Sends long spikes to one gateway, from callers that reconnect after a timeout."""

import json
import subprocess
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

from clusters import Failure, note
from limited import KEYSPACE, LimitedCluster
from outcomes import BASE_LOAD, CPU_LOAD_CHECKED_MAX, OFFERED_SHARE_MIN
from senders import DEADLINE_SECONDS, set_up
from spikes import CLOSED_DEADLINE_SECONDS, ONSET_SECONDS, RECOVERY_SECONDS, wait_for_backlog

CLOSED_CALLERS = (32, 128)
CLOSED_SECONDS = 7
# The members of a second of `callers`. All but the last are outcomes of requests.
COUNTS = ("ok", "refused", "timeouts", "broken", "failed", "unsent", "connections")
# By cell and load, over the capacity.
LATE_SUCCESSES_MIN = {("cpu-http", 2.0): 0.7, ("cpu-https", 2.0): 0.5} | {
    (f"cpu-{scheme}", 2.0): 0.6 for scheme in ("redis", "rediss", "memcached")
}
RECOVERED_SHARE_MIN = 0.95
# The target above CPU_LOAD_CHECKED_MAX. Up to that load, it is RECOVERY_SECONDS.
LONG_RECOVERY_SECONDS = 10
STATUS_AT_SHARE = 0.75


@dataclass(frozen=True)
class Schedule:
    """The loads over the capacity, and the seconds of each spike and of the base load after it."""

    loads: list[float]
    spike: int
    after: int


@dataclass(frozen=True)
class Spike:
    """One load. A request counts in the second in which it was due."""

    load: float
    during: list[Counter[str]]
    after: list[Counter[str]]
    status: str

    def share(self, *outcomes: str) -> float:
        """Of the requests of the spike."""
        return _share(self.during, *outcomes)

    @property
    def late_rate(self) -> float:
        """Successes per second in the second half of the spike."""
        late = self.during[len(self.during) // 2 :]
        return sum(second["ok"] for second in late) / len(late)

    @property
    def recovery(self) -> int | None:
        """The first second in which nearly all requests succeed, as do nearly all later ones."""
        for index, second in enumerate(self.after):
            if min(_share([second], "ok"), _share(self.after[index:], "ok")) >= RECOVERED_SHARE_MIN:
                return index
        return None

    @property
    def recovery_text(self) -> str:
        return f"over {len(self.after)} s" if self.recovery is None else f"{self.recovery} s"


@dataclass
class Gateway:
    """One cell. It keeps the completed spikes after a failure."""

    name: str
    capacity: float = 0
    spikes: list[Spike] = field(default_factory=list)
    failure: str = ""


def measure(cluster: LimitedCluster, schedule: Schedule, gateway: Gateway) -> None:
    """Fills `gateway`."""
    source, program = Path(__file__).with_name("callers"), cluster.folder / "callers"
    subprocess.run(["go", "build", "-C", source, "-buildvcs=false", "-o", program], check=True)
    set_up(cluster)
    gateway.capacity = max(_closed_rate(cluster, callers) for callers in CLOSED_CALLERS)
    for load in sorted(schedule.loads):
        wait_for_backlog(cluster)
        rate, base = (max(1, round(share * gateway.capacity)) for share in (load, BASE_LOAD))
        phases = f"{rate}:{schedule.spike}s,{base}:{schedule.after}s"
        with ThreadPoolExecutor() as pool:
            sent = pool.submit(_send, cluster, f"-open {phases} -timeout {DEADLINE_SECONDS}s")
            time.sleep(STATUS_AT_SHARE * schedule.spike)
            status, _ = cluster.status()
        seconds = sent.result()
        spike = Spike(load, seconds[: schedule.spike], seconds[schedule.spike :], status)
        gateway.spikes.append(spike)
        note(f"{gateway.name}: load {load:g}, recovery {spike.recovery_text}")


def missed_targets(gateway: Gateway) -> Iterator[str]:
    if gateway.failure:
        yield f"{gateway.name}: {gateway.failure}"
    for spike in gateway.spikes:
        if missed := list(_missed(gateway.name, spike, gateway.capacity)):
            yield f"{gateway.name} at {spike.load:g}: {'; '.join(missed)}"


def print_table(gateways: list[Gateway]) -> None:
    print("| cell | capacity/s | load | offered | late successes | refused | timeouts ", end="")
    print("| other errors | connections | recovery | status |\n" + "|---" * 11 + "|")
    for gateway in gateways:
        for spike in gateway.spikes:
            row = [gateway.name, f"{gateway.capacity:,.0f}", f"{spike.load:g}"]
            row += [f"{spike.load * (1 - spike.share('unsent')):.2f}"]
            row += [f"{spike.late_rate / gateway.capacity:.2f}"]
            errors = (["refused"], ["timeouts"], ["broken", "failed"])
            row += [f"{spike.share(*outcomes):.1%}" for outcomes in errors]
            row += [f"{sum(second['connections'] for second in spike.during):,}"]
            print("|", " | ".join([*row, spike.recovery_text, spike.status]), "|")
    print()


def print_timelines(gateway: Gateway) -> None:
    for spike in gateway.spikes:
        print(f"{gateway.name} at {spike.load:g} times {gateway.capacity:,.0f}/s")
        print("second" + "".join(f"{name:>12}" for name in COUNTS))
        for index, second in enumerate(spike.during + spike.after):
            print(f"{index:6}" + "".join(f"{second[name]:12}" for name in COUNTS))
        print()


def _missed(name: str, spike: Spike, capacity: float) -> Iterator[str]:
    if 1 - spike.share("unsent") < OFFERED_SHARE_MIN:
        yield f"the callers did not send {spike.share('unsent'):.0%} of the requests"
    successes, least = spike.late_rate / capacity, LATE_SUCCESSES_MIN.get((name, spike.load), 0)
    if successes < least:
        yield f"late successes {successes:.2f}, below {least}"
    is_mild = spike.load <= CPU_LOAD_CHECKED_MAX
    allowed = RECOVERY_SECONDS if is_mild else LONG_RECOVERY_SECONDS
    if spike.recovery is None or spike.recovery > allowed:
        yield f"recovery took {spike.recovery_text}, and the target is {allowed} s"
    if is_mild and spike.status == "no answer":
        yield "`atoll status` failed"


def _share(seconds: list[Counter[str]], *outcomes: str) -> float:
    requests = sum(second.total() - second["connections"] for second in seconds)
    return sum(second[outcome] for second in seconds for outcome in outcomes) / max(1, requests)


def _closed_rate(cluster: LimitedCluster, callers: int) -> float:
    options = f"-closed {callers}:{CLOSED_SECONDS}s -timeout {CLOSED_DEADLINE_SECONDS}s"
    counted = _send(cluster, options)[ONSET_SECONDS:]
    rate = sum(second["ok"] for second in counted) / len(counted)
    if not rate:
        raise Failure(f"no request of {callers} callers succeeded; see callers.log")
    note(f"{cluster.cell.name}: {callers} callers, {rate:.0f}/s")
    return rate


def _send(cluster: LimitedCluster, options: str) -> list[Counter[str]]:
    """Runs `callers` against the first node. Its log has an example of each second's errors."""
    scheme = cluster.cell.scheme
    url = f"{scheme}://bench:{cluster.env['LOADGEN_PASSWORD']}@{cluster.nodes[0].address}"
    url += f"/v1/keyspaces/{KEYSPACE}/keys/" if scheme.startswith("http") else ""
    options += f" -url {url} -value {cluster.cell.value_bytes}"
    options += " -simple-pool" if cluster.cell.has_simple_pool else ""
    command = [*cluster.on_client_cores, str(cluster.folder / "callers"), *options.split()]
    command += ["-ca", str(cluster.home / "certs/ca.crt")]
    if cluster.is_closed:
        raise Failure("the cluster was stopped")
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise Failure(f"callers: exit code {done.returncode}\n{done.stderr[-800:]}")
    with (cluster.folder / "callers.log").open("a") as log:
        log.write(done.stdout)
    return [Counter({name: second[name] for name in COUNTS}) for second in json.loads(done.stdout)]
