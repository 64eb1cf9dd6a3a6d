"""Every variable, and every member of one, has a row in `edits.py`. Needs no cloud."""

import re
from pathlib import Path

from edits import DC, DEPLOYED, ROWS, WIRING

MODULES = Path(__file__).parents[1] / "modules"


def members(text):
    """The paths of the object members in the type expression at the start of `text`."""
    levels = []  # for each open bracket: its token, and the name that it adds to a path
    for token in re.findall(r'"(?:\\.|[^"\\])*"|#.*|object\(\{|map\(|\}\)|\w+ *=|[(){}\n]', text):
        if token == "\n" and not levels:
            return
        if token in ("object({", "map(", "(", "{"):
            levels += [[token, DC if token == "map(" else None] for c in token if c in "({"]
        elif token in ("})", ")", "}"):
            del levels[-len(token) :]
        elif re.fullmatch(r"\w+ *=", token) and levels[-1][0] == "object({":
            levels[-1][1] = token.rstrip(" =")
            yield ".".join(name for _, name in levels if name)


def declared(source):
    """The variables and their members in a file that `terraform fmt` accepts."""
    for block in re.split(r'^variable "', source, flags=re.MULTILINE)[1:]:
        name = block.partition('"')[0]
        yield name
        if kind := re.search(r"(?:^  |\{ )type += (.*)", block, flags=re.MULTILINE | re.DOTALL):
            yield from (f"{name}.{member}" for member in members(kind[1]))


def test_nested_members_are_found():
    source = """variable "a" {
  type = map(object({
    b = optional(object({ c = string }), { c = "x = (" })
    d = optional(map(number), { e = 1 }) # f = (
  }))
  default = { g = {} }
}
variable "h" {}
"""
    assert list(declared(source)) == ["a", "a.eu.b", "a.eu.b.c", "a.eu.d", "h"]


def test_every_variable_has_a_row():
    paths = {
        f"{file.parent.name}.{path}"
        for file in MODULES.glob("*/*.tf")
        for path in declared(file.read_text())
    }
    assert {path for path in paths if ".".join(path.split(".")[:2]) not in WIRING} == set(ROWS)


def test_every_row_changes_a_deployed_value():
    for path, row in ROWS.items():
        value = DEPLOYED
        for key in path.split("."):
            value = value[key]
        assert value is not None and row.raised != row.lowered, path
