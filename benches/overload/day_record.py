"""The results of a day, their JSON file and tables, and the targets that they must meet."""

import json
from collections import Counter
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from limited import NODES_PER_DC
from outcomes import OFFERED_SHARE_MIN
from spikes import RECOVERY_SECONDS
from tally import describe

SPIKE_LOAD = 4
PROVIDER_FAILURES = 2


@dataclass(frozen=True)
class Plan:
    """The phases are in seconds, and the load is a share of the capacity."""

    before: int
    spike: int
    after: int
    quiet_load: float
    per_rack_max: int
    has_reliable_provider: bool

    @property
    def spike_end(self) -> int:
        return self.before + self.spike

    @property
    def overload(self) -> range:
        """The seconds in which requests may fail."""
        return range(self.before, self.spike_end + RECOVERY_SECONDS)

    @property
    def seconds(self) -> int:
        return self.spike_end + self.after


@dataclass(frozen=True)
class Traffic:
    """The requests that started in a second, and those that ended in it."""

    offered: int
    successes: int
    errors: dict[str, int]
    first_error: str


@dataclass(frozen=True)
class Census:
    """A count of the nodes. A running node is serving if it owns a partition."""

    at: float
    epoch: int
    running: int
    serving: int


@dataclass(frozen=True)
class Mark:
    """A failure of the provider."""

    label: str
    begin: float
    end: float


@dataclass(frozen=True)
class Day:
    """Times are seconds since `began_unix`. `verification` is that of loadgen's report."""

    plan: Plan
    began_unix: float
    capacity: float
    traffic: list[Traffic]
    counts: list[Census]
    failures: list[Mark]
    verification: dict[str, Any]

    def census_at(self, second: float) -> Census:
        return next((each for each in reversed(self.counts) if each.at <= second), self.counts[0])


def save(day: Day, path: Path) -> None:
    path.write_text(json.dumps(asdict(day)) + "\n")


def read(path: Path) -> Day:
    day = json.loads(path.read_text())
    day["plan"] = Plan(**day["plan"])
    for name, kind in (("traffic", Traffic), ("counts", Census), ("failures", Mark)):
        day[name] = [kind(**each) for each in day[name]]
    return Day(**day)


def missed_targets(day: Day) -> Iterator[str]:
    plan, last, found = day.plan, day.counts[-1], day.verification
    offered = sum(each.offered for each in day.traffic[plan.before : plan.spike_end])
    if (load := offered / plan.spike / day.capacity) < OFFERED_SHARE_MIN * SPIKE_LOAD:
        yield f"the spike offered only {load:.2f} times the capacity"
    failures = sum(plan.before <= each.begin < plan.spike_end for each in day.failures)
    if not plan.has_reliable_provider and failures < PROVIDER_FAILURES:
        yield f"{failures} of the provider's {PROVIDER_FAILURES} failures were during the spike"
    if day.census_at(plan.spike_end).serving <= NODES_PER_DC:
        yield "no additional node was serving at the end of the spike"
    if (last.running, last.serving) != (NODES_PER_DC, NODES_PER_DC):
        yield f"the day ended with {last.running} running and {last.serving} serving nodes"
    if not found["keys"] or found["wrong"] or found["unreadable"] or found["inconclusive"]:
        yield f"the verification did not confirm every write: {json.dumps(found)}"
    failing = [at for at, each in enumerate(day.traffic) if each.errors and at not in plan.overload]
    if failing:
        errors, first = _errors([day.traffic[at] for at in failing]), day.traffic[failing[0]]
        yield f"errors outside the overload ({errors}), first at {failing[0]} s: {first.first_error}"


def print_summary(day: Day) -> None:
    plan = day.plan
    recovered = min(plan.overload.stop, plan.seconds)
    print("| phase | seconds | offered | successes | errors | serving nodes at its end |")
    print("|---" * 6 + "|")
    for name, begin, end in (
        ("quiet", 0, plan.before),
        ("overload", plan.before, recovered),
        ("quiet", recovered, plan.seconds),
    ):
        seconds = day.traffic[begin:end]
        row = [name, f"{begin} to {end}", f"{sum(each.offered for each in seconds):,}"]
        row += [f"{sum(each.successes for each in seconds):,}", _errors(seconds) or "-"]
        print("|", " | ".join([*row, str(day.census_at(end).serving)]), "|")
    print(f"\nCapacity of {NODES_PER_DC} nodes: {day.capacity:,.0f}/s")
    for failure in day.failures:
        print(f"At {failure.begin:.0f} s: {failure.label}")
    print(f"Keys read back: {day.verification['keys']:,}, wrong: {day.verification['wrong']:,}\n")


def print_timeline(day: Day) -> None:
    print("second  epoch  running  serving  offered  successes  errors")
    for at, second in enumerate(day.traffic):
        census = day.census_at(at + 1)
        nodes = f"{census.epoch:7}{census.running:9}{census.serving:9}"
        errors = f"  {describe(second.errors)}: {second.first_error}" if second.errors else ""
        print(f"{at:6}{nodes}{second.offered:9}{second.successes:11}{errors}")
    print()


def _errors(seconds: list[Traffic]) -> str:
    return describe(sum((Counter(second.errors) for second in seconds), Counter[str]()))
