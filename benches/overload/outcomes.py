"""The results, their JSON file and tables, and the targets that they must meet."""

import json
from collections.abc import Iterator
from dataclasses import asdict, dataclass, field
from pathlib import Path

from tally import REFUSED, Tally, describe

BASE_LOAD = 0.5
# Successes over capacity, by limit and load.
SUCCESSES_MIN: dict[str, dict[float, float]] = {
    "cpu": {2: 0.6},
    "disk": {2: 0.8, 5: 0.6},
    "link": {2: 0.8, 5: 0.6},
}
UNKNOWN_MAX = 0.01
OFFERED_SHARE_MIN = 0.95
# Higher loads on the CPU are only reported: refusing a request also takes CPU time.
CPU_LOAD_CHECKED_MAX = 2
# A p99 is normal up to this multiple of that at the base load, plus scheduling noise.
NORMAL_FACTOR = 1.5
NOISE_MS = 50


@dataclass
class Second:
    """The summary of a tally."""

    sent: int
    successes: int
    errors: dict[str, int]
    p50_ms: float | None
    p99_ms: float | None

    @staticmethod
    def of(tally: Tally) -> Second:
        p50, p99 = tally.quantile(0.5), tally.quantile(0.99)
        return Second(tally.sent, tally.successes, dict(tally.errors), p50, p99)


@dataclass
class Step:
    """One load. Rates are multiples of the capacity, and errors are shares of the requests."""

    load: float
    offered: float
    successes: float
    refused: float
    unknown: float
    other_errors: float
    p99_ms: float | None
    timeline: list[Second]
    recovered: Second | None = None
    machine_busy: float | None = None
    status: str = "-"
    status_details: list[str] = field(default_factory=list)


@dataclass
class Outcome:
    """One cell. Its first step has the base load."""

    limit: str
    workload: str
    capacity: float = 0
    steps: list[Step] = field(default_factory=list)
    failure: str = ""

    @property
    def name(self) -> str:
        return f"{self.limit}-{self.workload}"


def save(outcomes: list[Outcome], path: Path) -> None:
    path.write_text(json.dumps([asdict(outcome) for outcome in outcomes]) + "\n")


def read(path: Path) -> list[Outcome]:
    cells = json.loads(path.read_text())
    for cell in cells:
        for step in cell["steps"]:
            step["timeline"] = [Second(**second) for second in step["timeline"]]
            step["recovered"] = step["recovered"] and Second(**step["recovered"])
        cell["steps"] = [Step(**step) for step in cell["steps"]]
    return [Outcome(**cell) for cell in cells]


def missed_targets(outcome: Outcome) -> Iterator[str]:
    if outcome.failure:
        yield f"{outcome.name}: {outcome.failure}"
    for step in outcome.steps:
        is_checked = outcome.limit != "cpu" or step.load <= CPU_LOAD_CHECKED_MAX
        missed = [*_missed_during(outcome.limit, step)] if is_checked else []
        if step.recovered:
            missed += _missed_after(step.recovered, outcome.steps[0].p99_ms or 0)
        if missed:
            yield f"{outcome.name} at {step.load:g}: {'; '.join(missed)}"


def print_table(outcomes: list[Outcome]) -> None:
    print("| cell | capacity/s | load | offered | successes | refused | unknown ", end="")
    print(
        "| other errors | p99 ms | p99 ms 5 s later | machine busy | status |\n" + "|---" * 12 + "|"
    )
    for outcome in outcomes:
        for step in outcome.steps:
            row = [outcome.name, f"{outcome.capacity:,.0f}", f"{step.load:g}"]
            row += [f"{step.offered:.2f}", f"{step.successes:.2f}"]
            row += [f"{share:.1%}" for share in (step.refused, step.unknown, step.other_errors)]
            row += [_ms(step.p99_ms), _ms(step.recovered.p99_ms if step.recovered else None)]
            row += [f"{step.machine_busy:.0%}" if step.machine_busy else "-"]
            print("|", " | ".join([*row, step.status]), "|")
    print()


def print_timelines(outcome: Outcome) -> None:
    for step in outcome.steps:
        print(f"{outcome.name} at {step.load:g} times {outcome.capacity:,.0f}/s")
        print("second    sent  successes  p50 ms  p99 ms  errors")
        for index, second in enumerate(step.timeline):
            counts = f"{index:6}{second.sent:8}{second.successes:11}"
            print(
                f"{counts}{_ms(second.p50_ms):>8}{_ms(second.p99_ms):>8}  {describe(second.errors)}"
            )
        print("".join(f"status: {line}\n" for line in step.status_details))


def _missed_during(limit: str, step: Step) -> Iterator[str]:
    if step.offered < OFFERED_SHARE_MIN * step.load:
        yield f"the clients offered only {step.offered:.2f}"
    refused = sum(second.errors.get(REFUSED, 0) for second in step.timeline)
    if step.load == BASE_LOAD and refused:
        yield f"{refused} requests refused"
    if step.successes < (least := SUCCESSES_MIN[limit].get(step.load, 0)):
        yield f"successes {step.successes:.2f}, below {least}"
    if step.unknown >= UNKNOWN_MAX:
        yield f"{step.unknown:.1%} unknown outcomes"
    if step.status == "no answer":
        yield "`atoll status` failed"


def _missed_after(recovered: Second, normal_ms: float) -> Iterator[str]:
    if recovered.errors:
        yield f"errors 5 s later ({describe(recovered.errors)})"
    if recovered.p99_ms is None or recovered.p99_ms > NORMAL_FACTOR * normal_ms + NOISE_MS:
        yield f"p99 5 s later {_ms(recovered.p99_ms)} ms, normally {_ms(normal_ms)}"


def _ms(value: float | None) -> str:
    return "-" if value is None else f"{value:,.0f}"
