"""In-memory copies of the keys with a prefix."""

import sys
from typing import Self

from . import _native
from ._base import Call, Target
from .arguments import Data, Duration, check_range, seconds, to_bytes
from .results import TypedItem, TypedVersions


class Mirror:
    """A copy that a background thread keeps current. Reads send no request, so they suit asyncio.

    A read raises StaleError if the copy may be older than max_staleness; math.inf accepts any age.
    """

    def __init__(self, native: _native.Mirror) -> None:
        self._native = native

    def get(self, key: Data, max_staleness: Duration) -> bytes | None:
        """Return the value or None; raise SiblingsError if there are concurrent values."""
        found = self.get_typed(key, max_staleness)
        return found._strings().single() if found else None

    def get_typed(self, key: Data, max_staleness: Duration) -> TypedVersions | None:
        """Return all values of the key, oldest first, or None if it has none."""
        return self._native.get(to_bytes(key), seconds(max_staleness))

    def items(self, max_staleness: Duration) -> list[TypedItem]:
        """Return all keys with their values, sorted by key."""
        return [TypedItem(*entry) for entry in self._native.entries(seconds(max_staleness))]

    @property
    def age(self) -> float:
        """An upper bound for the staleness of the copy, in seconds."""
        return self._native.age()

    def close(self) -> None:
        """Stop the updates and free the copy."""
        self._native.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()


def load_mirror(
    target: Target, prefix: Data, bytes_max: int, max_staleness: Duration
) -> Call[Mirror]:
    check_range("bytes_max", bytes_max, 1, sys.maxsize)
    request = _native.Request.mirror(target, to_bytes(prefix), bytes_max, seconds(max_staleness))
    return Mirror((yield request))
