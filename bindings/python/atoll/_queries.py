"""The arguments of queries and patches, as text that keeps every digit of a number."""

import json
from base64 import b64encode
from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import Any, TypedDict

from .arguments import Data, to_bytes
from .errors import InvalidError

type Operand = Data | int | float | Decimal | bool
"""What a query compares with a field. bytes are for a field of that type."""

type PatchDocument = Mapping[str, Any] | Sequence[Mapping[str, Any]] | Data
"""A dict (Merge Patch), a list of operations (JSON Patch), or the JSON text of either."""

RANGE = ("gt", "gte", "lt", "lte", "prefix")
BINARY_OR_TEXT = (str, bytes, bytearray, memoryview)


class Bounds(TypedDict, total=False):
    """The values that a query returns. The range applies to the first field without an eq."""

    group: Data | None
    """The key group, for an index with --per-group."""
    eq: Sequence[Operand]
    """The values of the leading fields."""
    gt: Operand | None
    gte: Operand | None
    lt: Operand | None
    lte: Operand | None
    prefix: Data | None


class Query:
    """The entries of an index, and their order."""

    def __init__(self, index: str, bounds: Bounds, *, reverse: bool) -> None:
        if unknown := bounds.keys() - Bounds.__optional_keys__:
            raise TypeError(f"a query has no option {min(unknown)}=")
        group, leading = bounds.get("group"), bounds.get("eq", ())
        if not isinstance(leading, (list, tuple)):
            raise TypeError("eq= takes a list with one value for each leading field")
        self.encoded = (
            index,
            None if group is None else to_bytes(group),
            [_operand(value) for value in leading],
            [None if bound is None else _operand(bound) for bound in map(bounds.get, RANGE)],
            reverse,
        )


def patch_text(patch: PatchDocument) -> bytes:
    return to_bytes(patch if isinstance(patch, BINARY_OR_TEXT) else _json(patch))


def _operand(value: object) -> str:
    match value:
        case str():
            return value
        case bytes() | bytearray() | memoryview():
            return b64encode(value).decode()
        case int() | float() | Decimal():
            return _json(value)
    raise TypeError(f"an operand is a str, number, bool or bytes, not {type(value).__name__}")


def _json(value: object) -> str:
    """Like json.dumps(), which cannot write a Decimal as a number."""
    match value:
        case Mapping():
            if not all(isinstance(name, str) for name in value):
                raise TypeError("the member names of a patch must be of type str")
            return "{" + ",".join(f"{_json(name)}:{_json(value[name])}" for name in value) + "}"
        case list() | tuple():
            return "[" + ",".join(map(_json, value)) + "]"
        case float() | Decimal() if not Decimal(value).is_finite():
            raise InvalidError(f"JSON has no {value}; use a finite number")
        case Decimal():
            return str(value)
    return json.dumps(value, ensure_ascii=False)
