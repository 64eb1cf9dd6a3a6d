"""Draws successes against the load that was really offered, with a panel for each limit."""

import math
from collections.abc import Iterator

from cells import LIMITS, WORKLOADS
from outcomes import Outcome
from svg import BLUE, DASHED, GREEN, GREY, GRID, INK, PURPLE, RED, document, legend, line, text

WIDTH, HEIGHT = 740, 290
LEFT, TOP, BOTTOM, GAP = 58, 34, 210, 20
COLOURS = {"get": BLUE, "put": RED, "serial": GREEN, "http": PURPLE}


def draw(outcomes: list[Outcome]) -> str:
    """An SVG document."""
    steps = [step for outcome in outcomes for step in outcome.steps]
    x_max = max([2, *(max(step.load, step.offered) for step in steps)]) * 1.04
    y_max = max([1.15, *(step.successes for step in steps)]) * 1.04
    parts = [
        text(-(TOP + BOTTOM) / 2, 20, "successes / capacity", ' transform="rotate(-90)"'),
        text((LEFT + WIDTH - GAP) / 2, BOTTOM + 38, "offered load / capacity"),
    ]
    for index, limit in enumerate(LIMITS):
        parts += _panel(index, limit, outcomes, x_max, y_max)
    wide = ' stroke-width="2"'
    entries = [(label, COLOURS[name], wide) for name, label in WORKLOADS.items()]
    parts += legend(LEFT + 30, HEIGHT - 18, [*entries, ("ideal", GREY, wide + DASHED)])
    title = "Successful requests by offered load, as multiples of the capacity"
    return document(WIDTH, HEIGHT, title, parts)


def _panel(
    index: int, limit: str, outcomes: list[Outcome], x_max: float, y_max: float
) -> Iterator[str]:
    width = (WIDTH - LEFT) / len(LIMITS) - GAP
    left = LEFT + index * (width + GAP)

    def at(load: float, successes: float) -> tuple[float, float]:
        return left + width * load / x_max, BOTTOM - (BOTTOM - TOP) * successes / y_max

    yield text(left + width / 2, TOP - 12, LIMITS[limit], ' font-weight="600"')
    for tick in (fifths / 5 for fifths in range(math.ceil(y_max * 5))):
        yield line([at(0, tick), at(x_max, tick)], GRID if tick else INK)
        if index == 0:
            yield text(left - 6, at(0, tick)[1] + 4, f"{tick:g}", ' text-anchor="end"')
    for load in range(0, math.ceil(x_max), math.ceil(x_max / 8)):
        yield text(at(load, 0)[0], BOTTOM + 17, str(load))
    yield line([at(0, 0), at(1, 1), at(x_max, 1)], GREY, DASHED)
    for outcome in outcomes:
        if outcome.limit == limit:
            colour = COLOURS[outcome.workload]
            points = [at(step.offered, step.successes) for step in outcome.steps]
            yield line(points, colour, ' stroke-width="2"')
            for x, y in points:
                yield f'<circle cx="{x:.0f}" cy="{y:.0f}" r="3" fill="{colour}"/>'
