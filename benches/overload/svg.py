"""The colours and SVG elements of the charts."""

from collections.abc import Iterable, Iterator

INK, GRID, GREY = "#1f2937", "#dde2e9", "#8793a3"
# Okabe and Ito's colours, which colour-blind readers can tell apart.
BLUE, RED, GREEN, PURPLE = "#0072b2", "#d55e00", "#009e73", "#cc79a7"
DASHED = ' stroke-dasharray="4 4"'


def document(width: int, height: int, title: str, parts: Iterable[str]) -> str:
    head = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}"',
        f' viewBox="0 0 {width} {height}" font-family="sans-serif" font-size="13"',
        f' text-anchor="middle" fill="{INK}">',
        f"<title>{title}</title>",
        f'<rect width="{width}" height="{height}" rx="8" fill="#fff"/>',
    ]
    return "\n".join([*head, *parts, "</svg>\n"])


def line(points: Iterable[tuple[float, float]], colour: str, style: str = "") -> str:
    pairs = " ".join(f"{x:.0f},{y:.0f}" for x, y in points)
    return f'<polyline points="{pairs}" fill="none" stroke="{colour}"{style}/>'


def text(x: float, y: float, label: str, style: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}"{style}>{label}</text>'


def legend(left: float, y: float, entries: Iterable[tuple[str, str, str]]) -> Iterator[str]:
    """One row of entries, each with its label, colour and line style."""
    for index, (label, colour, style) in enumerate(entries):
        x = left + 130 * index
        yield line([(x, y), (x + 22, y)], colour, style)
        yield text(x + 28, y + 4, label, ' text-anchor="start"')
