"""What requests return."""

from dataclasses import dataclass
from typing import Literal, NamedTuple, TypeAlias

from ._native import version_of
from .errors import SiblingsError, WrongTypeError


class Value(NamedTuple):
    """One value of a key. Times are in seconds since the Unix epoch."""

    data: bytes
    written_at: float
    expires_at: float | None


@dataclass(slots=True)
class Versions:
    """All values of a key: none, one, or concurrent ones (siblings). False if there is none."""

    values: tuple[Value, ...]
    context: str
    """A put with this context replaces exactly these values. Serial keys need if_version."""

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


class Written(NamedTuple):
    """A write that has met its consistency level."""

    context: str
    siblings: int
    """The number of values that the key has now, including this one."""

    @property
    def version(self) -> int | None:
        """The version of this write; None if the keyspace is not serial."""
        return version_of(self.context)


class Item(NamedTuple):
    """A key that a scan has found."""

    key: bytes
    versions: Versions


@dataclass(frozen=True, slots=True)
class TypedValue:
    """A string with its memcached flags, or a Redis collection."""

    type: Literal["string", "hash", "set", "list", "zset"]
    data: bytes | dict[bytes, bytes] | set[bytes] | list[bytes] | dict[bytes, float]
    """A sorted set maps its members to their scores, in rank order."""
    flags: int
    written_at: float
    expires_at: float | None


@dataclass(slots=True)
class TypedVersions:
    """All values of a key: one collection, or any number of strings. False if there is none."""

    values: tuple[TypedValue, ...]
    context: str
    """As in Versions."""

    def __bool__(self) -> bool:
        return bool(self.values)

    @property
    def version(self) -> int | None:
        """The version for if_version. None without a value, or if the keyspace is not serial."""
        return version_of(self.context) if self.values else None

    def single(self) -> TypedValue | None:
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


Result: TypeAlias = Versions | TypedVersions | Written | None


def _siblings_error(versions: Versions) -> SiblingsError:
    error = SiblingsError(
        f"the key has {len(versions.values)} concurrent values; "
        "merge them with update(), or replace them with set()"
    )
    error.versions = versions
    return error
