"""What the blocking and the asyncio client share.

A call is a generator that yields requests and is sent their results, so it is written once for
both clients.
"""

from collections.abc import Callable, Generator, Iterable
from contextlib import suppress
from os import PathLike
from typing import Any, NamedTuple

from ._codecs import Format
from ._native import Connection, Lease, Request
from .arguments import (
    Credentials,
    Data,
    Duration,
    RequestId,
    check_range,
    to_bytes,
    to_seconds,
    to_text,
)
from .errors import (
    AtollError,
    BatchError,
    DecodeError,
    InvalidError,
    LeaseLostError,
    WrongTypeError,
)
from .operations import Change, Check, Delete, Get, GetTyped, Operation, Patch, TouchTyped
from .results import Patched, Result, TouchedCollection, TypedVersions, Versions, Written

type Call[T] = Generator[Request, Any, T]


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

    def touch_typed(self, key: Data, ttl: Duration) -> Call[TypedVersions]:
        found: TypedVersions = yield Request.one(self, TouchTyped(key, ttl)._encoded)
        return found

    def write(self, operation: Operation) -> Call[Written]:
        written: Written = yield Request.one(self, operation._encoded)
        return written

    def delete(self, operation: Delete) -> Call[None]:
        yield Request.one(self, operation._encoded)

    def check(self, operation: Check) -> Call[None]:
        yield Request.one(self, operation._encoded)

    def get_many[T](self, keys: Iterable[Data], form: Format[T]) -> Call[list[T | None]]:
        if isinstance(keys, str):
            raise TypeError("get_many() takes a list of keys, not one string")
        gets = [Get(key) for key in keys]
        results: list[Versions | AtollError]
        results = yield Request.batch(self, [get._encoded for get in gets])
        values = []
        for get, result in zip(gets, results, strict=True):
            if isinstance(result, AtollError):
                raise result
            values.append(form.value(get.key, result))
        return values

    def batch(self, operations: Iterable[Operation]) -> Call[list[Result]]:
        listed = list(operations)
        _refuse_keyspaces(listed)
        if len({operation.key for operation in listed}) < len(listed):
            raise InvalidError("the operations of a batch run concurrently; name each key once")
        sent = [operation._encoded for operation in listed if operation._encoded]
        replies = iter((yield Request.batch(self, sent)))
        results: list[Any] = []
        for operation in listed:
            reply = next(replies) if operation._encoded else None
            results.append(reply if isinstance(reply, AtollError) else operation._result(reply))
        errors = [result for result in results if isinstance(result, AtollError)]
        if not errors:
            return results
        error = BatchError(
            f"{len(errors)} of {len(listed)} operations failed; the first: {errors[0]}",
            len(errors) < len(listed) or any(error.may_have_applied for error in errors),
            all(error.retryable for error in errors),
        )
        error.results = results
        raise error

    def atomic(
        self,
        operations: Iterable[Operation],
        once: RequestId | None,
        name_of: Callable[[object], str] = str,
    ) -> Call[list[Result]]:
        listed = list(operations)
        encoded = [operation._encoded for operation in listed]
        named = (operation._keyspace for operation in listed)
        names = [self.keyspace if other is None else name_of(other) for other in named]
        if () in encoded:
            raise InvalidError(
                f"operation {encoded.index(())} is not a get, set, delete, addition, patch or check"
            )
        results: list[Result] = yield Request.atomic(self, encoded, names, to_text(once))
        for index, found in enumerate(results):
            if isinstance(found, Versions) and found and type(found.values[0]) is TouchedCollection:
                error = WrongTypeError(f"operation {index} has read a collection; use GetTyped")
                error.operation = index
                raise error
        return results

    def apply[T](self, change: Change[T]) -> Call[T]:
        _refuse_keyspaces([change])
        reply = (yield Request.one(self, change._encoded)) if change._encoded else None
        result: T = change._result(reply)
        return result

    def patch[T](self, patch: Patch, form: Format[T]) -> Call[T]:
        patched: Patched = yield from self.apply(patch)
        try:
            return form.decode(patch.key, patched.value)
        except DecodeError as error:
            error.may_have_applied = True
            raise

    def field(self, key: Data, field: Data) -> Call[bytes | None]:
        return self.look_up(key, "field", field)

    def contains(self, key: Data, member: Data) -> Call[bool]:
        return self.look_up(key, "contains", member)

    def score(self, key: Data, member: Data) -> Call[float | None]:
        return self.look_up(key, "score", member)

    def rank(self, key: Data, member: Data, *, lowest_first: bool) -> Call[int | None]:
        return self.look_up(key, "rank_from_lowest" if lowest_first else "rank", member)

    def top(self, key: Data, count: int, *, lowest_first: bool) -> Call[list[tuple[bytes, float]]]:
        check_range("count", count, 0, 2**32 - 1)
        return self.look_up(key, "bottom" if lowest_first else "top", b"", count)

    def look_up(self, key: Data, question: str, element: Data, count: int = 0) -> Call[Any]:
        return (yield Request.lookup(self, (question, to_bytes(key), to_bytes(element), count)))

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


def _refuse_keyspaces(operations: Iterable[Operation]) -> None:
    if any(operation._keyspace is not None for operation in operations):
        raise InvalidError(
            "only an atomic batch takes keyspace=; pass atomic=True, or use that keyspace's handle"
        )


class BaseKeyspace:
    def __init__(self, connection: Connection, target: Target) -> None:
        self._connection = connection
        self._target = target

    @property
    def name(self) -> str:
        return self._target.keyspace

    def _at(self, level: str | None) -> Target:
        return self._target if level is None else self._target._replace(level=level)

    def _name_of(self, other: object) -> str:
        """Return the name of a keyspace that is to share a transaction with this one."""
        if isinstance(other, str):
            return other
        if not isinstance(other, BaseKeyspace):
            raise TypeError(f"keyspace= takes a name, or a handle without a codec, not {other!r}")
        if not self._connection.has_same_client(other._connection):
            raise InvalidError(
                f"the handle of keyspace `{other.name}` belongs to another client; "
                "open all keyspaces of a transaction with one"
            )
        return other.name


class Scope[K: BaseKeyspace]:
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


class Session[K: BaseKeyspace](Scope[K]):
    """Requests that never read anything older than what the session has read or written."""

    def __init__(self, connection: Connection, keyspace_class: type[K]) -> None:
        self._connection = connection
        self._keyspace_class = keyspace_class

    @property
    def token(self) -> str | None:
        """The text that continues this session elsewhere; None while it is unused."""
        return self._connection.token()


class BaseClient[K: BaseKeyspace](Scope[K]):
    def __init__(
        self,
        profile: str | PathLike[str] | None = None,
        *,
        seeds: Iterable[str] | None = None,
        credentials: Credentials | None = None,
        dc: str | None = None,
        level: str | None = None,
        timeout: Duration | None = None,
        dc_failover: bool = False,
    ) -> None:
        """Read the settings from the profile, from the environment, or from the default profile.

        seeds ("host:port") and credentials override them. With both, no profile is needed.
        """
        if isinstance(seeds, str):
            raise TypeError('seeds takes a list of "host:port", not one string')
        self._connection = Connection(
            profile,
            None if seeds is None else list(seeds),
            None if credentials is None else credentials._encoded(),
            dc,
            level,
            to_seconds(timeout),
            dc_failover,
        )

    def session(self, token: str | None = None) -> Session[K]:
        """Start a session, or continue the one that the token was taken from."""
        return Session(self._connection.session(token), self._keyspace_class)
