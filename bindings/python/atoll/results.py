"""What requests return."""

from collections.abc import Iterator
from dataclasses import astuple, dataclass
from typing import Any, Literal, NamedTuple

from ._native import version_of
from .errors import SiblingsError, WrongTypeError


class Value(NamedTuple):
    """One value of a key. Times are in seconds since the Unix epoch."""

    data: bytes
    written_at: float
    expires_at: float | None


class TouchedCollection(Value):
    """What touch() returns for a collection: its times, but no string."""

    __slots__ = ()

    @property
    def data(self) -> bytes:
        raise WrongTypeError("the key holds a collection; use touch_typed() to read it", True)

    def __iter__(self) -> Iterator[Any]:
        return iter((self.data, self.written_at, self.expires_at))

    def __getnewargs__(self) -> tuple[object, ...]:
        return self[:]


@dataclass(slots=True)
class Versions:
    """All values of a key: none, one, or concurrent ones (siblings). False if there is none."""

    values: tuple[Value, ...]
    context: str
    """A put with this context replaces exactly these values. A changed serial key refuses it."""

    def __bool__(self) -> bool:
        return bool(self.values)

    @property
    def version(self) -> int | None:
        """The version for if_version. None without a value, or if the keyspace is not serial."""
        return version_of(self.context) if self.values else None

    def single(self) -> bytes | None:
        """Return the only value or None; raise SiblingsError if there are several."""
        if len(self.values) > 1:
            raise _siblings_error(self)
        return self.values[0].data if self.values else None

    def _oldest_first(self) -> list[bytes]:
        return [value.data for value in sorted(self.values, key=lambda value: value.written_at)]


class Written(NamedTuple):
    """A write that has met its consistency level."""

    context: str
    siblings: int
    """The number of values that the key has now, including this one."""

    @property
    def version(self) -> int | None:
        """The version of this write; None if the keyspace is not serial."""
        return version_of(self.context)


@dataclass(frozen=True, slots=True)
class Added:
    """The result of an Add."""

    sum: int
    repeated: bool
    """Whether the ID in once= had counted already. The sum is then the current value."""


@dataclass(frozen=True, slots=True)
class Edited:
    """The result of an EditMap, EditSet or EditSortedSet."""

    sums: dict[bytes, float]
    """The value of each field in add=. A whole number in a map is an exact int."""
    repeated: bool
    """As in Added."""


@dataclass(frozen=True, slots=True)
class Patched:
    """The result of a Patch."""

    value: bytes
    """The new value, as JSON text."""
    context: str

    @property
    def version(self) -> int | None:
        """The version of the new value; None if the keyspace is not serial."""
        return version_of(self.context)


@dataclass(frozen=True)
class Updated[T]:
    """The result of try_update()."""

    value: T | None
    """The key's value now. Of kept siblings: the newest, unless the handle has a merge function."""
    changed: bool
    """Whether anything was written or deleted."""


@dataclass(frozen=True)
class Page[T]:
    """One page of a scan or query. It can be empty before the end."""

    items: list[T]
    cursor: str | None
    """Continues the same scan, in any process and at any time. None after the last page."""


class Item(NamedTuple):
    """A key that a scan or query has found."""

    key: bytes
    versions: Versions


@dataclass(frozen=True, slots=True)
class TypedValue:
    """A string with its memcached flags, or a collection. Each type has a subclass."""

    type: Literal["string", "hash", "set", "list", "zset"]
    data: bytes | dict[bytes, bytes] | set[bytes] | list[bytes] | dict[bytes, float]
    """A sorted set maps its members to their scores, in rank order."""
    flags: int
    written_at: float
    expires_at: float | None

    def __eq__(self, other: object) -> bool:
        # The generated method would tell a subclass from an equal TypedValue.
        return astuple(self) == astuple(other) if isinstance(other, TypedValue) else NotImplemented


class StringValue(TypedValue):
    """A string or a counter."""

    __slots__ = ()
    type: Literal["string"]
    data: bytes


class MapValue(TypedValue):
    """A map, which Redis calls a hash."""

    __slots__ = ()
    type: Literal["hash"]
    data: dict[bytes, bytes]


class SetValue(TypedValue):
    """A set."""

    __slots__ = ()
    type: Literal["set"]
    data: set[bytes]


class ListValue(TypedValue):
    """A list, from head to tail."""

    __slots__ = ()
    type: Literal["list"]
    data: list[bytes]


class SortedSetValue(TypedValue):
    """Members with their scores, lowest first."""

    __slots__ = ()
    type: Literal["zset"]
    data: dict[bytes, float]


# Not a `type` statement, which isinstance() would reject.
AnyValue = StringValue | MapValue | SetValue | ListValue | SortedSetValue
"""A test of .type, isinstance() or match narrows it, and with it the type of .data."""


@dataclass(slots=True)
class TypedVersions:
    """All values of a key: one collection, or any number of strings. False if there is none."""

    values: tuple[AnyValue, ...]
    context: str
    """As in Versions."""

    def __bool__(self) -> bool:
        return bool(self.values)

    @property
    def version(self) -> int | None:
        """The version for if_version. None without a value, or if the keyspace is not serial."""
        return version_of(self.context) if self.values else None

    def single(self) -> AnyValue | None:
        """Return the only value or None; raise SiblingsError if there are several."""
        if len(self.values) > 1:
            raise _siblings_error(self._strings())
        return self.values[0] if self.values else None

    def _strings(self) -> Versions:
        strings = []
        for value in self.values:
            if not isinstance(value.data, bytes):
                raise WrongTypeError(
                    f"the key holds a Redis {value.type}; use an edit method or a Redis client"
                )
            strings.append(Value(value.data, value.written_at, value.expires_at))
        return Versions(tuple(strings), self.context)

    def _latest_expiry(self) -> float | None:
        """When the last value expires; None if one never does."""
        times = [value.expires_at for value in self.values if value.expires_at is not None]
        return max(times, default=None) if len(times) == len(self.values) else None

    def _flags_for(self, result: bytes) -> int:
        """The flags of the value that an update has chosen, or else those of the newest."""
        if not self.values:
            return 0
        return max(self.values, key=lambda value: (value.data == result, value.written_at)).flags


class TypedItem(NamedTuple):
    """A key that scan_typed() has found."""

    key: bytes
    versions: TypedVersions


@dataclass(frozen=True, slots=True)
class KeyState:
    """The state of a changed key. It replaces all earlier states of that key."""

    key: bytes
    versions: TypedVersions
    """The values, oldest first."""
    truncated: bool
    """Whether the siblings exceed 15 MiB. Some are then omitted, and the context is empty."""

    @property
    def deleted(self) -> bool:
        """Whether the key was deleted or has expired."""
        return not self.versions and not self.truncated


@dataclass(frozen=True, slots=True)
class Mark:
    """Every write acknowledged before time is covered, if its quorum intersects the feed's."""

    time: float
    datacenters: tuple[str, ...]
    """The datacenters whose LOCAL_QUORUM writes are covered."""


@dataclass(frozen=True, slots=True)
class FeedPage:
    """One page of a change feed."""

    states: list[KeyState]
    cursor: str
    """Store it once the states are processed, even if there are none."""
    mark: Mark | None
    """Set if this page completes a pass."""


type Result = Versions | TypedVersions | Written | Added | Edited | Patched | None


def _siblings_error(versions: Versions) -> SiblingsError:
    error = SiblingsError(
        f"the key has {len(versions.values)} concurrent values; "
        "merge them with try_update(), replace them with set(), "
        'or read them through with_codec(..., siblings="newest")'
    )
    error.versions = versions
    return error
