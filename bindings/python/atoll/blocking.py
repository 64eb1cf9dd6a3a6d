"""The blocking client."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from os import PathLike
from typing import TYPE_CHECKING, Any, cast

from ._base import BaseClient, Call, Expiry, Resolver, T
from ._edits import ByField, Number, of_map, of_set, of_sorted_set
from ._native import Lease, Request
from .arguments import Data, Duration, RequestId
from .errors import AtollError
from .feeds import Feed, FeedSource
from .mirrors import Mirror, load_mirror
from .operations import Delete, Expected, Get, Operation, Put, Set, Touch
from .results import Item, Result, TypedItem, TypedVersions, Versions, Written

if TYPE_CHECKING:
    from typing_extensions import Self


class Keyspace(FeedSource[Feed]):
    """The keys of one keyspace."""

    _feed_class = Feed

    def get(self, key: Data, *, level: str | None = None) -> bytes | None:
        """Return the value or None; raise SiblingsError if there are concurrent values."""
        return self._run(self._at(level).read(Get(key))).single()

    def get_versions(self, key: Data, *, level: str | None = None) -> Versions:
        """Return all values of the key, with their context."""
        return self._run(self._at(level).read(Get(key)))

    def get_typed(self, key: Data, *, level: str | None = None) -> TypedVersions:
        """Like get_versions(), including Redis collections and memcached flags."""
        return self._run(self._at(level).read_typed(key))

    def get_many(self, keys: Iterable[Data], *, level: str | None = None) -> list[bytes | None]:
        """Like get() for each key, concurrently."""
        return self._run(self._at(level).get_many(keys))

    def set(
        self,
        key: Data,
        value: Data,
        *,
        ttl: Duration | None = None,
        level: str | None = None,
        if_absent: bool = False,
        if_version: Expected = ...,
        flags: int = 0,
    ) -> Written:
        """Replace the current values of the key."""
        return self._run(
            self._at(level).write(
                Set(key, value, ttl=ttl, if_absent=if_absent, if_version=if_version, flags=flags)
            )
        )

    def put(
        self,
        key: Data,
        value: Data,
        *,
        context: str | None = None,
        ttl: Duration | None = None,
        level: str | None = None,
        if_absent: bool = False,
        if_version: Expected = ...,
        flags: int = 0,
    ) -> Written:
        """Replace only the values that the context covers; the others become siblings."""
        return self._run(
            self._at(level).write(
                Put(
                    key,
                    value,
                    context=context,
                    ttl=ttl,
                    if_absent=if_absent,
                    if_version=if_version,
                    flags=flags,
                )
            )
        )

    def delete(
        self,
        key: Data,
        *,
        context: str | None = None,
        level: str | None = None,
        if_version: Expected = ...,
    ) -> None:
        """Delete the current values, or those that the context covers."""
        self._run(self._at(level).delete(Delete(key, context=context, if_version=if_version)))

    def add(
        self,
        key: Data,
        amount: int = 1,
        *,
        at_least: int | None = None,
        at_most: int | None = None,
        ttl: Duration | None = None,
        level: str | None = None,
        once: RequestId | None = None,
    ) -> int:
        """Add to a counter, and return the sum. ttl applies to a new one.

        The keyspace must be serial, which allows bounds, or merged, which allows once.
        Attempts with the same once=request_id() count once, so they are safe to retry.
        """
        return self._run(self._at(level).add(key, amount, at_least, at_most, ttl, once))

    def edit_map(
        self,
        key: Data,
        *,
        remove: Iterable[Data] = (),
        set: ByField[Data] | None = None,
        add: ByField[Number] | None = None,
        ttl: Duration | None = None,
        once: RequestId | None = None,
        level: str | None = None,
    ) -> dict[bytes, float]:
        """Atomically remove, set and add to fields, in this order; return the sums of add.

        The keyspace must be serial or merged. ttl and once are as for add(), and once
        excludes remove and set.
        """
        changes = of_map(remove, set, add)
        return self._run(self._at(level).edit(key, changes, ttl, once))

    def edit_set(
        self,
        key: Data,
        *,
        remove: Iterable[Data] = (),
        insert: Iterable[Data] = (),
        ttl: Duration | None = None,
        level: str | None = None,
    ) -> None:
        """Like edit_map(), for the members of a set."""
        self._run(self._at(level).edit(key, of_set(remove, insert), ttl, None))

    def edit_sorted_set(
        self,
        key: Data,
        *,
        remove: Iterable[Data] = (),
        set: ByField[Number] | None = None,
        add: ByField[Number] | None = None,
        ttl: Duration | None = None,
        once: RequestId | None = None,
        level: str | None = None,
    ) -> dict[bytes, float]:
        """Like edit_map(), for the members and scores of a sorted set."""
        changes = of_sorted_set(remove, set, add)
        return self._run(self._at(level).edit(key, changes, ttl, once))

    @contextmanager
    def lease(
        self, key: Data, ttl: Duration, *, wait: Duration | None = None, label: str | None = None
    ) -> Iterator[Lease]:
        """Hold a lease in a serial keyspace; raise ConditionFailedError if the wait is over.

        Leaving the block raises LeaseLostError if the lease was lost meanwhile.
        """
        lease = self._run(self._target.acquire(key, ttl, wait, label))
        try:
            yield lease
            self._target.check_held(key, lease)
        finally:
            self._run(self._target.release(lease))

    def touch(self, key: Data, ttl: Duration, *, level: str | None = None) -> Versions:
        """Extend the TTL to at least this duration, and return the values."""
        return self._run(self._at(level).read(Touch(key, ttl)))

    def update(
        self,
        key: Data,
        resolve: Resolver,
        *,
        ttl: Duration | None = None,
        keep_ttl: bool = False,
        level: str | None = None,
    ) -> bytes | None:
        """Store and return resolve(values); None deletes. resolve may be called several times.

        The result keeps the memcached flags. Its TTL is ttl or the keyspace's default.
        With keep_ttl, an existing key keeps its expiry (of siblings, the latest), and ttl
        applies only to a new key.

        In a merged keyspace, the newer string wins between replicas that have not heard of each
        other's write, and the other update is lost.
        """
        return self._run(self._at(level).update(key, resolve, Expiry(ttl, keep_ttl)))

    def batch(self, operations: Iterable[Operation], *, level: str | None = None) -> list[Result]:
        """Run operations concurrently, not atomically; raise BatchError if any fails."""
        return self._run(self._at(level).batch(operations))

    def scan(
        self,
        prefix: Data = b"",
        *,
        start: Data = b"",
        end: Data = b"",
        page_size: int = 1000,
        level: str | None = None,
    ) -> Iterator[Item]:
        """Iterate over keys with their values, from start (inclusive) to end (exclusive)."""
        return self._items(self._at(level).pages(prefix, start, end, page_size, "strings"))

    def scan_typed(
        self,
        prefix: Data = b"",
        *,
        start: Data = b"",
        end: Data = b"",
        page_size: int = 1000,
        level: str | None = None,
    ) -> Iterator[TypedItem]:
        """Like scan(), including Redis collections and memcached flags."""
        return self._items(self._at(level).pages(prefix, start, end, page_size, "typed"))

    def keys(
        self,
        prefix: Data = b"",
        *,
        start: Data = b"",
        end: Data = b"",
        page_size: int = 1000,
        level: str | None = None,
    ) -> Iterator[bytes]:
        """Like scan(), without transferring values."""
        pages = self._at(level).pages(prefix, start, end, page_size, "keys")
        return (item.key for item in self._items(pages))

    def mirror(
        self, prefix: Data, bytes_max: int, *, max_staleness: Duration = 3, level: str | None = None
    ) -> Mirror:
        """Load the keys with a prefix into memory, and keep them current.

        max_staleness is the lowest bound that reads will use. It sets the polling rate.
        """
        return self._run(load_mirror(self._at(level), prefix, bytes_max, max_staleness))

    def _items(self, page_after: Callable[[str | None], Request]) -> Iterator[Any]:
        cursor = None
        while True:
            items, cursor = self._connection.run(page_after(cursor))
            yield from items
            if cursor is None:
                return

    def _run(self, call: Call[T]) -> T:
        try:
            request = next(call)
            while True:
                try:
                    result = self._connection.run(request)
                except AtollError as error:
                    request = call.throw(error)
                else:
                    request = call.send(result)
        except StopIteration as finished:
            return cast(T, finished.value)


class Client(BaseClient[Keyspace]):
    """A client that connects on first use. Share it among threads and forked processes."""

    _keyspace_class = Keyspace

    def close(self) -> None:
        """Close the connections of this process."""
        self._connection.run(Request.close())

    def __enter__(self) -> "Self":
        self._connection.run(Request.connect())
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()


def connect(
    profile: str | PathLike[str] | None = None,
    *,
    dc: str | None = None,
    level: str | None = None,
    timeout: Duration | None = None,
    dc_failover: bool = False,
) -> Client:
    """Create a client and connect now, so that a wrong profile fails at startup."""
    client = Client(profile, dc=dc, level=level, timeout=timeout, dc_failover=dc_failover)
    return client.__enter__()
