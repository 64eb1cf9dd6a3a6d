"""The arguments of edits, and their conversion for the native module."""

from collections.abc import Callable, Iterable, Mapping
from decimal import Decimal
from typing import Literal, NamedTuple

from .arguments import Data, to_bytes

type ByField[V] = Mapping[str, V] | Mapping[bytes, V] | Mapping[str | bytes, V]
type Number = int | float | Decimal


class Changes(NamedTuple):
    """The changes to one collection, in the order in which they apply."""

    type: Literal["hash", "set", "zset"]
    remove: list[bytes]
    set: list[tuple[bytes, bytes]]
    add: list[tuple[bytes, bytes]]

    def is_empty(self) -> bool:
        return not (self.remove or self.set or self.add)

    def by_field(self, sums: list[str]) -> dict[bytes, float]:
        """Pair the sums with their fields. A whole number in a map stays an exact int."""
        return {
            field: int(text) if self.type == "hash" and text.lstrip("-").isdigit() else float(text)
            for (field, _), text in zip(self.add, sums, strict=True)
        }


def of_map(
    remove: Iterable[Data], values: ByField[Data] | None, add: ByField[Number] | None
) -> Changes:
    return Changes("hash", _names(remove), _pairs(values, to_bytes), _pairs(add, _decimal))


def of_set(remove: Iterable[Data], insert: Iterable[Data]) -> Changes:
    return Changes("set", _names(remove), [(member, b"") for member in _names(insert)], [])


def of_sorted_set(
    remove: Iterable[Data], scores: ByField[Number] | None, add: ByField[Number] | None
) -> Changes:
    return Changes("zset", _names(remove), _pairs(scores, _decimal), _pairs(add, _decimal))


def _names(names: Iterable[Data]) -> list[bytes]:
    if isinstance(names, (str, bytes)):
        raise TypeError("insert= and remove= take a list, not one string")
    return [to_bytes(name) for name in names]


def _pairs[V](pairs: ByField[V] | None, encode: Callable[[V], bytes]) -> list[tuple[bytes, bytes]]:
    if pairs is None:
        return []
    if not isinstance(pairs, Mapping):
        raise TypeError(f"set= and add= take a dict, not {type(pairs).__name__}")
    return [(to_bytes(field), encode(value)) for field, value in pairs.items()]


def _decimal(number: Number) -> bytes:
    if isinstance(number, bool) or not isinstance(number, (int, float, Decimal)):
        raise TypeError(f"amounts and scores are numbers, not {type(number).__name__}")
    return str(number).encode()
