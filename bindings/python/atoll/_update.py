"""The read-modify-write loop of update() and try_update().

It follows the Rust SDK's, which cannot be used: the function must run on the caller's thread.

Invariants
- A value that the function has not seen is never replaced, if the keyspace keeps siblings.
- One deadline covers all rounds, including the time in the function.
- In a serial keyspace, a decision to write nothing counts only once a quorum confirms the read.
"""

import math
import time
from collections.abc import Callable
from dataclasses import dataclass

from ._base import Call, Target
from ._codecs import Format
from ._native import Request, version_of
from .arguments import DELETE, KEEP, Data, Decision, Duration, Level, to_bytes
from .errors import (
    AtollError,
    ConditionFailedError,
    ConflictError,
    DeadlineError,
    InvalidError,
    StaleContextError,
)
from .operations import Delete, Operation
from .results import TypedVersions, Updated, Versions

type Resolver = Callable[[list[bytes]], Data | None]
type Decide = Callable[[Versions], bytes | Decision]

# As in the Rust SDK: the writes that may leave siblings, and Versions::may_have_more.
ROUNDS_MAX = 5
PARTIAL_BYTES_MIN = 4 << 20
# A write with less than this share of the timeout would risk an unknown outcome.
TIME_SHARE_MIN = 0.1


@dataclass(slots=True)
class Update:
    """One update of one key."""

    target: Target
    key: Data
    ttl: Duration | None
    keep_ttl: bool
    remove_ttl: bool
    _timeout: float = 0
    _deadline: float = 0
    _writes: int = 0

    def resolve(self, resolve: Resolver) -> Call[bytes | None]:
        """Run update(), where None deletes."""

        def decide(found: Versions) -> bytes | Decision:
            result = resolve([value.data for value in found.values])
            return DELETE if result is None else to_bytes(result)

        values = yield from self._run(decide)
        return values[-1] if values else None

    def attempt[T](
        self, form: Format[T], change: Callable[[list[T]], T | Decision]
    ) -> Call[Updated[T]]:
        """Run try_update()."""

        def decide(found: Versions) -> bytes | Decision:
            result = change([form.decode(self.key, data) for data in found._oldest_first()])
            if result is None:
                raise TypeError(
                    "the function of try_update() returned None; "
                    "return the new value, atoll.KEEP or atoll.DELETE"
                )
            return result if isinstance(result, Decision) else form.encode(result)

        values = yield from self._run(decide)
        return Updated(form.combine(self.key, values) if values else None, self._writes > 0)

    def _run(self, decide: Decide) -> Call[list[bytes]]:
        """Return the values that the key has afterwards, oldest first."""
        if self.remove_ttl and (self.keep_ttl or self.ttl is not None):
            raise InvalidError("remove_ttl excludes ttl and keep_ttl; omit one of them")
        self._timeout = yield Request.timeout(self.target)
        self._deadline = time.monotonic() + self._timeout
        try:
            found = yield from self._read(self.target.level)
            is_serial = version_of(found.context) is not None
            return (yield from (self._compare_and_set if is_serial else self._merge)(found, decide))
        except AtollError as error:
            if self._writes and isinstance(error, DeadlineError):
                raise self._overtaken() from error
            error.may_have_applied |= self._writes > 0
            raise

    def _merge(self, found: TypedVersions, decide: Decide) -> Call[list[bytes]]:
        while self._writes < ROUNDS_MAX:
            strings = found._strings()
            result = decide(strings)
            if result is KEEP or (result is DELETE and not found):
                return strings._oldest_first()
            try:
                siblings = yield from self._write(found, result)
            except StaleContextError:
                # A merged keyspace refuses the write if the key was written after the read.
                found = yield from self._read(self.target.level)
                continue
            written = [result] if isinstance(result, bytes) else []
            is_whole = sum(len(value.data) for value in strings.values) < PARTIAL_BYTES_MIN
            if siblings <= 1 and is_whole:
                return written
            found = yield from self._read(self.target.level)
            if len(found.values) <= len(written):
                # The sibling was a deletion, or another client has merged already.
                return found._strings()._oldest_first()
        raise self._overtaken()

    def _compare_and_set(self, found: TypedVersions, decide: Decide) -> Call[list[bytes]]:
        is_current = self.target.level == Level.QUORUM
        while True:
            failure = None
            try:
                result = decide(found._strings())
            except Exception as error:  # noqa: BLE001 - raised below, unless the read was stale
                result, failure = KEEP, error
            if result is KEEP or (result is DELETE and not found):
                current = found if is_current else (yield from self._read(Level.QUORUM))
                if current.version == found.version:
                    if failure is not None:
                        raise failure
                    return found._strings()._oldest_first()
            else:
                try:
                    yield from self._write(found, result)
                    return [result] if isinstance(result, bytes) else []
                except ConditionFailedError:
                    current = yield from self._read(Level.QUORUM)
            found, is_current = current, True

    def _read(self, level: str | None) -> Call[TypedVersions]:
        return self._in_time()._replace(level=level).read_typed(self.key)

    def _write(self, found: TypedVersions, result: bytes | Decision) -> Call[int]:
        """Replace or delete what was found. Return the number of values that a put has left."""
        is_serial = version_of(found.context) is not None
        context = None if is_serial else found.context
        version = found.version if is_serial else ...
        siblings = 0
        if isinstance(result, bytes):
            expires_at = yield from self._expiry_after(found)
            put = Operation(
                "put",
                self.key,
                result,
                ttl=None if self.keep_ttl and found else self.ttl,
                context=context,
                if_version=version,
                flags=found._flags_for(result),
                _expires_at=expires_at,
            )
            siblings = (yield from self._in_time().write(put)).siblings
        else:
            yield from self._in_time().delete(Delete(self.key, context=context, if_version=version))
        self._writes += 1
        return siblings

    def _expiry_after(self, found: TypedVersions) -> Call[float | None]:
        """Return when the result expires, or None if a TTL decides that."""
        if self.remove_ttl:
            return math.inf
        latest = found._latest_expiry()
        if latest is None or self.keep_ttl:
            return latest
        is_renewed = self.ttl is not None or (yield Request.has_default_ttl(self._in_time()))
        return None if is_renewed else latest

    def _in_time(self) -> Target:
        """Return the target with the time that is left."""
        left = self._deadline - time.monotonic()
        if left < self._timeout * TIME_SHARE_MIN:
            raise DeadlineError(
                f"the update of {self.key!r} did not finish within {self._timeout:g} s, "
                "which covers all rounds and your function; retry, or raise timeout=",
                retryable=True,
            )
        return self.target._replace(timeout=left)

    def _overtaken(self) -> ConflictError:
        return ConflictError(
            f"the update was written {self._writes} time(s), and other writers overtook it each "
            "time; the siblings remain for the next update",
            may_have_applied=True,
            retryable=True,
        )
