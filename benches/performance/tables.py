"""Formats results as Markdown tables, and replaces the tables of a page."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import astuple, dataclass, field
from math import isnan
from pathlib import Path
from statistics import median

from harness import Rounds, Sample

# The names of the builds in a round.
ATOLL = "Atoll"
PACKAGED = "packaged"
BASELINE = "baseline"
STORE_COLUMN = "other store"


@dataclass
class Table:
    """A table, which a page has between `<!-- NAME -->` and `<!-- end -->`."""

    name: str
    header: str
    rows: list[Sequence[str]] = field(default_factory=list)

    def add(self, *cells: str) -> None:
        """Appends a row."""
        self.rows.append(cells)

    def markdown(self, caption: str) -> str:
        """The table, followed by its caption."""
        lines = [f"| {self.header} |", "|---" * len(self.header.split("|")) + "|"]
        lines += [f"| {' | '.join(cells)} |" for cells in self.rows]
        return "\n".join([*lines, "", caption])

    def write(self, page: Path, caption: str) -> None:
        """Replaces the table of this name, except for the rows of stores that were not measured."""
        text = page.read_text()
        places = list(re.finditer(rf"(?s)<!-- {self.name} -->\n(.*?)<!-- end -->", text))
        if len(places) != 1:
            raise SystemExit(f"{page} must have one <!-- {self.name} --> before an <!-- end -->")
        [old] = places
        new = "\n\n".join([self.markdown(caption), *self._unmeasured(old[1])])
        page.write_text(f"{text[: old.start(1)]}{new}\n{text[old.end(1) :]}")

    def _unmeasured(self, old: str) -> Iterator[str]:
        """The tables in `old` with their own captions, without the stores that this table has."""
        if STORE_COLUMN not in self.header:
            return
        column = self.header.split(" | ").index(STORE_COLUMN)
        measured = {row[column].split()[0] for row in self.rows}
        for lines, caption in re.findall(r"(?m)((?:^\|.*\n)+)\n(.+)", old):
            header, _, *rows = (line.strip("| ") for line in lines.splitlines())
            kept = Table(self.name, header)
            for cells in (row.split(" | ") for row in rows):
                if cells[column].split()[0] not in measured:
                    kept.add(*cells)
            if kept.rows:
                yield kept.markdown(caption)


def typical(samples: Sequence[Sample]) -> Sample:
    """The median of each figure."""
    return Sample(*map(median, zip(*map(astuple, samples), strict=True)))


def number(value: float) -> str:
    """At least two significant digits."""
    if isnan(value):
        return "–"
    return f"{value:.{0 if value >= 20 else 1 if value >= 2 else 2 if value >= 0.1 else 3}f}"


def rate(sample: Sample) -> str:
    """Thousands per second."""
    return f"{number(sample.rate / 1000)} k/s"


def latency(sample: Sample) -> str:
    """The median and the 99th percentile."""
    return f"{number(sample.p50)}, {number(sample.p99)} ms"


def cpu(*samples: Sample) -> str:
    """The servers' CPU time per request."""
    return f"{', '.join(number(sample.cpu * 1e6) for sample in samples)} µs"


def ratio(ours: Sequence[Sample], theirs: Sequence[Sample], member: str = "rate") -> str:
    """The median and the range of the ratios within a round."""
    pairs = zip(ours, theirs, strict=True)
    return spread([getattr(a, member) / getattr(b, member) for a, b in pairs])


def spread(ratios: Sequence[float]) -> str:
    """Their median and range."""
    if any(map(isnan, ratios)):
        return "–"
    return f"{number(median(ratios))} ({number(min(ratios))} to {number(max(ratios))})"


def rival_table(name: str) -> Table:
    """An empty table for `add_rivals`."""
    both = "p99: Atoll, other | CPU: Atoll, other"
    return Table(name, f"request | {STORE_COLUMN} | Atoll | other | ratio (range) | {both}")


def add_rivals(table: Table, label: str, rounds: Rounds) -> None:
    """Appends a row for each other store."""
    ours = typical(rounds[ATOLL])
    for name, samples in rounds.items():
        if name not in (ATOLL, PACKAGED, BASELINE):
            theirs = typical(samples)
            rates = (rate(ours), rate(theirs), ratio(rounds[ATOLL], samples))
            tails = f"{number(ours.p99)}, {number(theirs.p99)} ms"
            table.add(label, name, *rates, tails, cpu(ours, theirs))


def build_table(results: dict[str, Rounds]) -> Table:
    """Compares the builds with each other and with the other stores."""
    table = Table("builds", "work | ratio of | rate | median latency | CPU | foreground CPU")
    members = ("rate", "p50", "cpu", "foreground")
    for label, rounds in results.items():
        for ours, theirs in _pairs(rounds):
            ratios = (ratio(rounds[ours], rounds[theirs], of) for of in members)
            table.add(label, f"{ours} ÷ {theirs}", *ratios)
    return table


def _pairs(rounds: Rounds) -> Iterator[tuple[str, str]]:
    for ours in (ATOLL, PACKAGED):
        if ours in rounds:
            yield from ((ours, theirs) for theirs in rounds if theirs not in (ours, PACKAGED))
