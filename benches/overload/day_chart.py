"""Draws the requests and the serving nodes of a day over time, with the provider's failures."""

import math
from collections.abc import Iterator
from dataclasses import dataclass
from statistics import mean

from day_record import Day
from limited import NODES_PER_DC
from svg import BLUE, DASHED, GREEN, GREY, GRID, INK, PURPLE, RED, document, legend, line, text

WIDTH, HEIGHT = 740, 430
LEFT, RIGHT = 72, 716
REQUESTS_TOP, REQUESTS_BOTTOM = 56, 250
NODES_TOP, NODES_BOTTOM = 276, 350
# Each sync completes many requests at once, so the counts of single seconds vary widely.
MEAN_SECONDS = 2
THICK = ' stroke-width="2" stroke-linejoin="round"'
START = ' text-anchor="start"'


@dataclass(frozen=True)
class Panel:
    """A plot area for values from 0 to `most`."""

    top: int
    bottom: int
    seconds: int
    most: float

    def at(self, second: float, value: float) -> tuple[float, float]:
        x = LEFT + (RIGHT - LEFT) * min(max(second / self.seconds, 0), 1)
        return x, self.bottom - (self.bottom - self.top) * value / self.most

    def axis(self, label: str, step: int) -> Iterator[str]:
        yield text(-(self.top + self.bottom) / 2, 20, label, ' transform="rotate(-90)"')
        for tick in range(0, int(self.most) + 1, step):
            yield line([self.at(0, tick), self.at(self.seconds, tick)], GRID if tick else INK)
            yield text(LEFT - 6, self.at(0, tick)[1] + 4, f"{tick:,}", ' text-anchor="end"')


def draw(day: Day) -> str:
    """An SVG document."""
    most = max(each.serving for each in day.counts) + 1
    panel = Panel(NODES_TOP, NODES_BOTTOM, day.plan.seconds, most)
    parts = [*_failures(day, panel), *_requests(day), *_nodes(day, panel)]
    for second in range(0, panel.seconds + 1, _tick_step(panel.seconds)):
        parts.append(text(panel.at(second, 0)[0], NODES_BOTTOM + 17, str(second)))
    parts.append(text((LEFT + RIGHT) / 2, NODES_BOTTOM + 36, "seconds"))
    return document(WIDTH, HEIGHT, "Requests and serving nodes around a traffic spike", parts)


def _failures(day: Day, panel: Panel) -> Iterator[str]:
    for index, failure in enumerate(day.failures):
        left, right = panel.at(failure.begin, 0)[0], panel.at(failure.end, 0)[0]
        top = 12 + 19 * index
        if right > left:
            shade = f' stroke-width="{right - left:.0f}" opacity="0.2"'
            yield line([((left + right) / 2, y) for y in (top, panel.bottom)], PURPLE, shade)
        else:
            yield line([(left, top), (left, panel.bottom)], PURPLE, THICK)
        yield text(right + 6, top + 11, failure.label, START)


def _requests(day: Day) -> Iterator[str]:
    series = [
        ("offered", GREY, THICK, _means([each.offered for each in day.traffic])),
        ("successful", BLUE, THICK, _means([each.successes for each in day.traffic])),
        ("failed", RED, THICK, _means([sum(each.errors.values()) for each in day.traffic])),
        ("initial capacity", INK, DASHED, [(at, day.capacity) for at in (0.0, day.plan.seconds)]),
    ]
    most = max(value for *_, points in series for _, value in points) * 1.04
    panel = Panel(REQUESTS_TOP, REQUESTS_BOTTOM, day.plan.seconds, most)
    yield from panel.axis("requests per second", _tick_step(most))
    for _, colour, style, points in series:
        yield line([panel.at(*point) for point in points], colour, style)
    yield from legend(LEFT + 70, HEIGHT - 20, [each[:3] for each in series])


def _nodes(day: Day, panel: Panel) -> Iterator[str]:
    yield from panel.axis("serving nodes", NODES_PER_DC * math.ceil(panel.most / NODES_PER_DC / 5))
    serving = day.counts[0].serving
    points = [panel.at(0, serving)]
    for census in day.counts:
        if census.serving != serving:
            points += [panel.at(census.at, serving), panel.at(census.at, census.serving)]
            serving = census.serving
    yield line([*points, panel.at(panel.seconds, serving)], GREEN, THICK)


def _means(counts: list[int]) -> list[tuple[float, float]]:
    starts = range(0, len(counts), MEAN_SECONDS)
    return [(at + MEAN_SECONDS / 2, mean(counts[at : at + MEAN_SECONDS])) for at in starts]


def _tick_step(most: float) -> int:
    """The smallest round step that gives at most seven intervals."""
    steps = (int(digit * 10**power) for power in range(9) for digit in (1, 2, 5))
    return next(step for step in steps if most <= 7 * step)
