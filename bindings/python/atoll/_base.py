"""What the blocking and the asyncio client share.

A call is a generator that yields requests and is sent their results, so it is written once for
both clients.
"""

from collections.abc import Callable, Generator, Iterable
from contextlib import suppress
from os import PathLike
from typing import Any, Generic, Literal, NamedTuple, TypeAlias, TypeVar

from ._edits import Changes
from ._native import Connection, Lease, Request, version_of
from .arguments import Data, Duration, RequestId, check_range, to_bytes, to_seconds, to_text
from .errors import (
    AtollError,
    BatchError,
    ConditionFailedError,
    ConflictError,
    InvalidError,
    LeaseLostError,
    StaleContextError,
)
from .operations import Delete, Get, GetTyped, Operation
from .results import Result, TypedVersions, Versions, Written

T = TypeVar("T")
Call: TypeAlias = Generator[Request, Any, T]
Resolver: TypeAlias = Callable[[list[bytes]], Data | None]

# As in the Rust SDK.
UPDATE_ROUNDS = 5
PAGE_SIZE_MAX = 10_000
# Each failed round means that another client has succeeded.
SERIAL_UPDATE_ROUNDS = 1_000


class Expiry(NamedTuple):
    """The TTL options of an update."""

    ttl: Duration | None
    keep_ttl: bool


def replacement(key: Data, found: TypedVersions, value: Data, expiry: Expiry) -> Operation:
    """Return the put that replaces what an update has read."""
    keeps = expiry.keep_ttl and bool(found)
    is_serial = version_of(found.context) is not None
    return Operation(
        "put",
        key,
        value,
        ttl=None if keeps else expiry.ttl,
        context=None if is_serial else found.context,
        if_version=found.version if is_serial else ...,
        flags=found._flags_for(to_bytes(value)),
        _expires_at=found._latest_expiry() if keeps else None,
    )


class Target(NamedTuple):
    keyspace: str
    level: str | None
    timeout: float | None
    traceparent: str | None
    sloppy: bool

    def read(self, operation: Operation) -> Call[Versions]:
        found: Versions = yield Request.one(self, operation._encoded)
        return found

    def read_typed(self, key: Data) -> Call[TypedVersions]:
        found: TypedVersions = yield Request.one(self, GetTyped(key)._encoded)
        return found

    def write(self, operation: Operation) -> Call[Written]:
        written: Written = yield Request.one(self, operation._encoded)
        return written

    def delete(self, operation: Delete) -> Call[None]:
        yield Request.one(self, operation._encoded)

    def get_many(self, keys: Iterable[Data]) -> Call[list[bytes | None]]:
        if isinstance(keys, str):
            raise TypeError("get_many() takes a list of keys, not one string")
        results: list[Versions | AtollError]
        results = yield Request.batch(self, [Get(key)._encoded for key in keys])
        values = []
        for result in results:
            if isinstance(result, AtollError):
                raise result
            values.append(result.single())
        return values

    def batch(self, operations: Iterable[Operation]) -> Call[list[Result]]:
        listed = list(operations)
        if len({operation.key for operation in listed}) < len(listed):
            raise InvalidError("the operations of a batch run concurrently; name each key once")
        results = yield Request.batch(self, [operation._encoded for operation in listed])
        errors = [result for result in results if isinstance(result, AtollError)]
        if not errors:
            return list(results)
        error = BatchError(
            f"{len(errors)} of {len(listed)} operations failed; the first: {errors[0]}",
            len(errors) < len(listed) or any(error.may_have_applied for error in errors),
            all(error.retryable for error in errors),
        )
        error.results = results
        raise error

    def update(self, key: Data, resolve: Resolver, expiry: Expiry) -> Call[bytes | None]:
        for _ in range(SERIAL_UPDATE_ROUNDS - 1):
            # A merged keyspace refuses the write if the key was written after the read.
            with suppress(StaleContextError):
                return (yield from self.read_and_replace(key, resolve, expiry))
        return (yield from self.read_and_replace(key, resolve, expiry))

    def read_and_replace(self, key: Data, resolve: Resolver, expiry: Expiry) -> Call[bytes | None]:
        found = yield from self.read_typed(key)
        if version_of(found.context) is not None:
            return (yield from self.compare_and_set(key, found, resolve, expiry))
        has_written = False
        try:
            for _ in range(UPDATE_ROUNDS):
                value = resolve([value.data for value in found._strings().values])
                if value is None:
                    if found:
                        yield from self.delete(Delete(key, context=found.context))
                    return None
                written = yield from self.write(replacement(key, found, value, expiry))
                if written.siblings <= 1:
                    return to_bytes(value)
                has_written = True
                found = yield from self.read_typed(key)
                if len(found.values) <= 1:
                    return found._strings().single()
        except AtollError as error:
            error.may_have_applied |= has_written
            raise
        raise ConflictError(
            f"the update was written {UPDATE_ROUNDS} times, and other writers overtook it each "
            "time; the siblings remain for the next update",
            may_have_applied=True,
            retryable=True,
        )

    def compare_and_set(
        self, key: Data, found: TypedVersions, resolve: Resolver, expiry: Expiry
    ) -> Call[bytes | None]:
        for _ in range(SERIAL_UPDATE_ROUNDS):
            value = resolve([value.data for value in found._strings().values])
            try:
                if value is None:
                    yield from self.delete(Delete(key, if_version=found.version))
                    return None
                yield from self.write(replacement(key, found, value, expiry))
                return to_bytes(value)
            except ConditionFailedError:
                found = yield from self.read_typed(key)
        raise ConflictError(
            "other writers keep changing the key; nothing was written", retryable=True
        )

    def add(
        self,
        key: Data,
        amount: int,
        at_least: int | None,
        at_most: int | None,
        ttl: Duration | None,
        once: RequestId | None,
    ) -> Call[int]:
        for name, number in (("amount", amount), ("at_least", at_least), ("at_most", at_most)):
            check_range(name, number, -(2**63), 2**63 - 1)
        total: int = yield Request.add(
            self, to_bytes(key), amount, at_least, at_most, to_seconds(ttl), to_text(once)
        )
        return total

    def edit(
        self, key: Data, changes: Changes, ttl: Duration | None, once: RequestId | None
    ) -> Call[dict[bytes, float]]:
        sums = yield Request.edit(self, to_bytes(key), changes, to_seconds(ttl), to_text(once))
        return changes.by_field(sums)

    def acquire(
        self, key: Data, ttl: Duration, wait: Duration | None, label: str | None
    ) -> Call[Lease]:
        lease: Lease = yield Request.acquire(
            self, to_bytes(key), to_seconds(ttl), to_seconds(wait), label
        )
        return lease

    def check_held(self, key: Data, lease: Lease) -> None:
        if lease._has_ended():
            raise LeaseLostError(
                f"lease {key!r} with fence {lease.fence} was lost before its block ended; "
                "another holder may have run at the same time"
            )

    def release(self, lease: Lease) -> Call[None]:
        # The lease then ends with its TTL. The work under it has not failed.
        with suppress(AtollError):
            yield Request.release(self, lease)

    def pages(
        self,
        prefix: Data,
        start: Data,
        end: Data,
        page_size: int,
        form: Literal["keys", "strings", "typed"],
    ) -> Callable[[str | None], Request]:
        """Return a function from a cursor to the request for its page."""
        check_range("page_size", page_size, 1, PAGE_SIZE_MAX)
        bounds = (to_bytes(prefix), to_bytes(start), to_bytes(end), page_size, form)
        return lambda cursor: Request.page(self, bounds, cursor)


class BaseKeyspace:
    def __init__(self, connection: Connection, target: Target) -> None:
        self._connection = connection
        self._target = target

    @property
    def name(self) -> str:
        return self._target.keyspace

    def _at(self, level: str | None) -> Target:
        return self._target if level is None else self._target._replace(level=level)


K = TypeVar("K", bound=BaseKeyspace)


class Scope(Generic[K]):
    _connection: Connection
    _keyspace_class: type[K]

    def keyspace(
        self,
        name: str = "default",
        *,
        level: str | None = None,
        timeout: Duration | None = None,
        sloppy: bool = False,
        traceparent: str | None = None,
    ) -> K:
        """Return a handle whose requests use these options. This sends nothing."""
        target = Target(name, level, to_seconds(timeout), traceparent, sloppy)
        return self._keyspace_class(self._connection, target)


class Session(Scope[K]):
    """Requests that never read anything older than what the session has read or written."""

    def __init__(self, connection: Connection, keyspace_class: type[K]) -> None:
        self._connection = connection
        self._keyspace_class = keyspace_class

    @property
    def token(self) -> str | None:
        """The text that continues this session elsewhere; None while it is unused."""
        return self._connection.token()


class BaseClient(Scope[K]):
    def __init__(
        self,
        profile: str | PathLike[str] | None = None,
        *,
        dc: str | None = None,
        level: str | None = None,
        timeout: Duration | None = None,
        dc_failover: bool = False,
    ) -> None:
        """Read the profile; by default, the one that the command line would use."""
        self._connection = Connection(profile, dc, level, to_seconds(timeout), dc_failover)

    def session(self, token: str | None = None) -> Session[K]:
        """Start a session, or continue the one that the token was taken from."""
        return Session(self._connection.session(token), self._keyspace_class)
