"""What requests return."""

from dataclasses import dataclass
from typing import NamedTuple, TypeAlias

from ._native import version_of
from .errors import SiblingsError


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
    """A put with this context replaces exactly these values."""

    def __bool__(self) -> bool:
        return bool(self.values)

    @property
    def version(self) -> int | None:
        """The version for if_version. None without a value, or if the keyspace is not serial."""
        return version_of(self.context) if self.values else None

    def single(self) -> bytes | None:
        """Return the only value or None; raise SiblingsError if there are several."""
        if len(self.values) > 1:
            error = SiblingsError(
                f"the key has {len(self.values)} concurrent values; "
                "merge them with update(), or replace them with set()"
            )
            error.versions = self
            raise error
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


Result: TypeAlias = Versions | Written | None
