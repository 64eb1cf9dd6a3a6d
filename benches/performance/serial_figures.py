"""The figures of the `serial` benchmark: their targets, their rounds and their table."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from enum import Enum
from math import inf, isfinite, nan
from statistics import median

from clusters import note
from harness import in_turn
from tables import ATOLL, BASELINE, Table, spread

# A median ratio within this share of 1 counts as unchanged.
NOISE = 0.05


class Bound(Enum):
    """What a target limits."""

    AT_MOST = "at most {:g}"
    AT_LEAST = "at least {:g}"
    RATIO_AT_MOST = "ratio at most {:g}"
    RATIO_AT_LEAST = "ratio at least {:g}"
    NONE = "–"


@dataclass(frozen=True)
class Figure:
    """A row of the table."""

    label: str
    bound: Bound = Bound.NONE
    limit: float = inf
    # How the rounds are combined.
    combine: Callable[[list[float]], float] = median

    def is_missed(self, value: float, ratio: float) -> bool:
        """Without a baseline, the ratio is NaN, which misses nothing."""
        return {
            Bound.AT_MOST: value > self.limit,
            Bound.AT_LEAST: value < self.limit,
            Bound.RATIO_AT_MOST: ratio > self.limit,
            Bound.RATIO_AT_LEAST: ratio < self.limit,
            Bound.NONE: False,
        }[self.bound]


def failures(what: str) -> Figure:
    """The highest share of failed requests in any round, which must be 0."""
    return Figure(f"{what}: % failed in the worst round", Bound.AT_MOST, 0, max)


def not_longer(label: str) -> Figure:
    return Figure(label, Bound.RATIO_AT_MOST, 1 + NOISE)


def not_fewer(label: str) -> Figure:
    return Figure(label, Bound.RATIO_AT_LEAST, 1 - NOISE)


# The result of one turn.
Readings = dict[Figure, float]


class Results:
    """The readings of each figure and build, one per round."""

    def __init__(self, rounds: int) -> None:
        self.rounds = rounds
        self.readings: dict[Figure, dict[str, list[float]]] = {}

    def alternate(
        self, turns: Mapping[str, Callable[[], Readings]], baseline_rounds: int | None = None
    ) -> None:
        """Runs each turn once per round, and that of the baseline only in the first rounds."""
        for index in range(self.rounds):
            for name in in_turn(turns, index):
                if name == ATOLL or index < (baseline_rounds or self.rounds):
                    for figure, value in turns[name]().items():
                        self.add(figure, name, value)

    def add(self, figure: Figure, name: str, value: float) -> None:
        note(f"  {name}, {figure.label}: {_text(value)}")
        self.readings.setdefault(figure, {ATOLL: [], BASELINE: []})[name].append(value)

    def table(self) -> Table:
        table = Table("serial", "measure | Atoll | baseline | ratio (range) | target")
        for figure, builds in self.readings.items():
            values = (_text(figure.combine(of)) if of else "–" for of in builds.values())
            target = figure.bound.value.format(figure.limit)
            target += ", **missed**" if self._is_missed(figure) else ""
            table.add(figure.label, *values, spread(self._ratios(figure)), target)
        return table

    def missed(self) -> Iterator[str]:
        return (figure.label for figure in self.readings if self._is_missed(figure))

    def _is_missed(self, figure: Figure) -> bool:
        ours = self.readings[figure][ATOLL]
        return bool(ours) and figure.is_missed(figure.combine(ours), median(self._ratios(figure)))

    def _ratios(self, figure: Figure) -> list[float]:
        """Those within each round. A baseline with fewer rounds counts with its median."""
        ours, theirs = self.readings[figure].values()
        if not ours or not theirs or not all(value and isfinite(value) for value in theirs):
            return [nan]
        if len(theirs) != len(ours):
            theirs = [median(theirs)] * len(ours)
        return [new / old for new, old in zip(ours, theirs, strict=True)]


def _text(value: float) -> str:
    if value >= 100:
        return f"{value:,.0f}" if isfinite(value) else "failed"
    return f"{value:.3g}"
