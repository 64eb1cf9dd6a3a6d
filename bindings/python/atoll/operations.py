"""The operations of a batch. Each is like the keyspace method of the same name.

In an atomic batch, keyspace= names another serial keyspace of the same client than the batch's.
"""

from collections.abc import Iterable
from types import EllipsisType
from typing import Any

from ._edits import ByField, Changes, Number, of_map, of_set, of_sorted_set
from ._queries import PatchDocument, patch_text
from .arguments import Data, Duration, RequestId, check_range, to_bytes, to_seconds, to_text
from .results import Added, Edited, Patched
lazy from ._base import BaseKeyspace

FLAGS_MAX = 2**32 - 1
VERSION_MAX = 2**64 - 1
# The expiry time of a permanent value.
_NEVER_MICROS = 2**64 - 1

# None is the version of a missing key, so it cannot also mean "no condition".
type Expected = int | EllipsisType | None
# A handle without a codec, or a name. None is the keyspace of the batch.
type InKeyspace = BaseKeyspace | str | None


class Operation:
    """An operation on one key."""

    # One of the Raw types in src/operation.rs; empty if there is nothing to send.
    _encoded: tuple[object, ...]
    _keyspace: InKeyspace = None

    def __init__(
        self,
        verb: str,
        key: Data,
        value: Data = b"",
        ttl: Duration | None = None,
        context: str | None = None,
        *,
        if_absent: bool = False,
        if_present: bool = False,
        if_version: Expected = ...,
        flags: int = 0,
        _expires_at: float | None = None,
    ) -> None:
        version = None if if_version is ... else if_version
        if isinstance(version, (str, bytes)):
            raise TypeError(f"if_version is an int, or None for a missing key, not {version!r}")
        check_range("flags", flags, 0, FLAGS_MAX)
        check_range("if_version", version, 0, VERSION_MAX)
        self.key = to_bytes(key)
        self._encoded = (
            verb,
            self.key,
            to_bytes(value),
            flags,
            to_seconds(ttl),
            None if _expires_at is None else round(min(_expires_at * 1e6, _NEVER_MICROS)),
            context,
            if_absent or if_version is None,
            if_present,
            version,
        )

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.key!r}>"

    def _result(self, reply: Any) -> Any:
        return reply


class Get(Operation):
    """Read a key. The result is a Versions."""

    def __init__(self, key: Data, *, keyspace: InKeyspace = None) -> None:
        super().__init__("get", key)
        self._keyspace = keyspace


class GetTyped(Operation):
    """Read a key of any type. The result is a TypedVersions."""

    def __init__(self, key: Data, *, keyspace: InKeyspace = None) -> None:
        super().__init__("get_typed", key)
        self._keyspace = keyspace


class Set(Operation):
    """Replace the values of a key. The result is a Written."""

    def __init__(
        self,
        key: Data,
        value: Data,
        *,
        ttl: Duration | None = None,
        if_absent: bool = False,
        if_present: bool = False,
        if_version: Expected = ...,
        flags: int = 0,
        keyspace: InKeyspace = None,
    ) -> None:
        self._keyspace = keyspace
        super().__init__(
            "set",
            key,
            value,
            ttl,
            if_absent=if_absent,
            if_present=if_present,
            if_version=if_version,
            flags=flags,
        )


class Put(Operation):
    """Replace only the values that the context covers. The result is a Written."""

    def __init__(
        self,
        key: Data,
        value: Data,
        *,
        context: str | None = None,
        ttl: Duration | None = None,
        if_absent: bool = False,
        if_present: bool = False,
        if_version: Expected = ...,
        flags: int = 0,
        keyspace: InKeyspace = None,
    ) -> None:
        self._keyspace = keyspace
        super().__init__(
            "put",
            key,
            value,
            ttl,
            context,
            if_absent=if_absent,
            if_present=if_present,
            if_version=if_version,
            flags=flags,
        )


class Delete(Operation):
    """Delete a key. The result is None."""

    def __init__(
        self,
        key: Data,
        *,
        context: str | None = None,
        if_present: bool = False,
        if_version: Expected = ...,
        keyspace: InKeyspace = None,
    ) -> None:
        self._keyspace = keyspace
        super().__init__(
            "delete", key, context=context, if_present=if_present, if_version=if_version
        )


class Check(Operation):
    """Test one condition on a key of a serial keyspace, and write nothing. The result is None."""

    def __init__(
        self,
        key: Data,
        *,
        if_absent: bool = False,
        if_present: bool = False,
        if_version: Expected = ...,
        keyspace: InKeyspace = None,
    ) -> None:
        self._keyspace = keyspace
        super().__init__(
            "check", key, if_absent=if_absent, if_present=if_present, if_version=if_version
        )


class Touch(Operation):
    """Extend a key's TTL. The result is a Versions."""

    def __init__(self, key: Data, ttl: Duration) -> None:
        super().__init__("touch", key, ttl=ttl)


class TouchTyped(Operation):
    """Extend a key's TTL, and read it whatever its type. The result is a TypedVersions."""

    def __init__(self, key: Data, ttl: Duration) -> None:
        super().__init__("touch_typed", key, ttl=ttl)


class Change[R](Operation):
    """An addition, an edit or a patch, whose result is an R."""

    def __init__(
        self,
        verb: str,
        key: Data,
        change: object,
        ttl: Duration | None,
        renew_ttl: Duration | None,
        once: RequestId | None,
    ) -> None:
        self.key = to_bytes(key)
        self._encoded = (
            verb,
            self.key,
            change,
            to_seconds(ttl),
            to_seconds(renew_ttl),
            to_text(once),
        )


class Add(Change[Added]):
    """Add to a counter. The result is an Added."""

    def __init__(
        self,
        key: Data,
        amount: int = 1,
        *,
        at_least: int | None = None,
        at_most: int | None = None,
        ttl: Duration | None = None,
        renew_ttl: Duration | None = None,
        once: RequestId | None = None,
        keyspace: InKeyspace = None,
        _if_version: Expected = ...,
    ) -> None:
        if amount is None:
            raise TypeError("amount is an int, not None; omit it to add 1")
        for name, number in (("amount", amount), ("at_least", at_least), ("at_most", at_most)):
            check_range(name, number, -(2**63), 2**63 - 1)
        version = None if _if_version is ... else _if_version or 0
        super().__init__("add", key, (amount, at_least, at_most, version), ttl, renew_ttl, once)
        self._keyspace = keyspace


class Patch(Change[Patched]):
    """Change fields of a JSON value. The result is a Patched, or in an atomic batch a Written."""

    def __init__(
        self,
        key: Data,
        patch: PatchDocument,
        *,
        create: bool = False,
        if_absent: bool = False,
        if_version: Expected = ...,
        keyspace: InKeyspace = None,
    ) -> None:
        verb, text = "patch_or_create" if create else "patch", patch_text(patch)
        Operation.__init__(self, verb, key, text, if_absent=if_absent, if_version=if_version)
        self._keyspace = keyspace


class Edit(Change[Edited]):
    """An edit of a collection. Without changes, it only renews the TTL, if asked to."""

    def __init__(
        self,
        key: Data,
        changes: Changes,
        ttl: Duration | None,
        renew_ttl: Duration | None,
        once: RequestId | None,
    ) -> None:
        super().__init__("edit", key, changes, ttl, renew_ttl, once)
        self._changes = changes
        if changes.is_empty():
            self._encoded = () if renew_ttl is None else Touch(key, renew_ttl)._encoded

    def _result(self, reply: Any) -> Edited:
        sums, repeated = ([], False) if self._changes.is_empty() else reply
        return Edited(self._changes.by_field(sums), repeated)


class EditMap(Edit):
    """Edit a map. The result is an Edited."""

    def __init__(
        self,
        key: Data,
        *,
        remove: Iterable[Data] = (),
        set: ByField[Data] | None = None,
        add: ByField[Number] | None = None,
        ttl: Duration | None = None,
        renew_ttl: Duration | None = None,
        once: RequestId | None = None,
    ) -> None:
        super().__init__(key, of_map(remove, set, add), ttl, renew_ttl, once)


class EditSet(Edit):
    """Edit a set. The result is an Edited."""

    def __init__(
        self,
        key: Data,
        *,
        remove: Iterable[Data] = (),
        insert: Iterable[Data] = (),
        ttl: Duration | None = None,
        renew_ttl: Duration | None = None,
    ) -> None:
        super().__init__(key, of_set(remove, insert), ttl, renew_ttl, None)


class EditSortedSet(Edit):
    """Edit a sorted set. The result is an Edited."""

    def __init__(
        self,
        key: Data,
        *,
        remove: Iterable[Data] = (),
        set: ByField[Number] | None = None,
        add: ByField[Number] | None = None,
        ttl: Duration | None = None,
        renew_ttl: Duration | None = None,
        once: RequestId | None = None,
    ) -> None:
        super().__init__(key, of_sorted_set(remove, set, add), ttl, renew_ttl, once)
