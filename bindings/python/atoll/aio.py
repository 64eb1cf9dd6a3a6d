"""The asyncio client."""

from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager
from os import PathLike
from typing import TYPE_CHECKING, Any, cast

from . import _loop
from ._base import BaseClient, Call, Expiry, Resolver, T
from ._edits import ByField, Number, of_map, of_set, of_sorted_set
from ._native import Lease, Request
from .arguments import Data, Duration, RequestId
from .errors import AtollError
from .feeds import AsyncFeed, FeedSource
from .mirrors import Mirror, load_mirror
from .operations import Delete, Expected, Get, Operation, Put, Set, Touch
from .results import Item, Result, TypedItem, TypedVersions, Versions, Written

if TYPE_CHECKING:
    from typing_extensions import Self


class AsyncKeyspace(FeedSource[AsyncFeed]):
    """The keys of one keyspace."""

    _feed_class = AsyncFeed

    async def get(self, key: Data, *, level: str | None = None) -> bytes | None:
        """Return the value or None; raise SiblingsError if there are concurrent values."""
        return (await self._run(self._at(level).read(Get(key)))).single()

    async def get_versions(self, key: Data, *, level: str | None = None) -> Versions:
        """Return all values of the key, with their context."""
        return await self._run(self._at(level).read(Get(key)))

    async def get_typed(self, key: Data, *, level: str | None = None) -> TypedVersions:
        """Like get_versions(), including Redis collections and memcached flags."""
        return await self._run(self._at(level).read_typed(key))

    async def get_many(
        self, keys: Iterable[Data], *, level: str | None = None
    ) -> list[bytes | None]:
        """Like get() for each key, concurrently."""
        return await self._run(self._at(level).get_many(keys))

    async def set(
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
        return await self._run(
            self._at(level).write(
                Set(key, value, ttl=ttl, if_absent=if_absent, if_version=if_version, flags=flags)
            )
        )

    async def put(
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
        return await self._run(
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

    async def delete(
        self,
        key: Data,
        *,
        context: str | None = None,
        level: str | None = None,
        if_version: Expected = ...,
    ) -> None:
        """Delete the current values, or those that the context covers."""
        await self._run(self._at(level).delete(Delete(key, context=context, if_version=if_version)))

    async def add(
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
        return await self._run(self._at(level).add(key, amount, at_least, at_most, ttl, once))

    async def edit_map(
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
        return await self._run(self._at(level).edit(key, changes, ttl, once))

    async def edit_set(
        self,
        key: Data,
        *,
        remove: Iterable[Data] = (),
        insert: Iterable[Data] = (),
        ttl: Duration | None = None,
        level: str | None = None,
    ) -> None:
        """Like edit_map(), for the members of a set."""
        await self._run(self._at(level).edit(key, of_set(remove, insert), ttl, None))

    async def edit_sorted_set(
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
        return await self._run(self._at(level).edit(key, changes, ttl, once))

    @asynccontextmanager
    async def lease(
        self, key: Data, ttl: Duration, *, wait: Duration | None = None, label: str | None = None
    ) -> AsyncIterator[Lease]:
        """Hold a lease in a serial keyspace; raise ConditionFailedError if the wait is over.

        Leaving the block raises LeaseLostError if the lease was lost meanwhile.
        """
        lease = await self._run(self._target.acquire(key, ttl, wait, label))
        try:
            yield lease
            self._target.check_held(key, lease)
        finally:
            await self._run(self._target.release(lease))

    async def touch(self, key: Data, ttl: Duration, *, level: str | None = None) -> Versions:
        """Extend the TTL to at least this duration, and return the values."""
        return await self._run(self._at(level).read(Touch(key, ttl)))

    async def update(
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
        return await self._run(self._at(level).update(key, resolve, Expiry(ttl, keep_ttl)))

    async def batch(
        self, operations: Iterable[Operation], *, level: str | None = None
    ) -> list[Result]:
        """Run operations concurrently, not atomically; raise BatchError if any fails."""
        return await self._run(self._at(level).batch(operations))

    def scan(
        self,
        prefix: Data = b"",
        *,
        start: Data = b"",
        end: Data = b"",
        page_size: int = 1000,
        level: str | None = None,
    ) -> AsyncIterator[Item]:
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
    ) -> AsyncIterator[TypedItem]:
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
    ) -> AsyncIterator[bytes]:
        """Like scan(), without transferring values."""
        pages = self._at(level).pages(prefix, start, end, page_size, "keys")
        return (item.key async for item in self._items(pages))

    async def mirror(
        self, prefix: Data, bytes_max: int, *, max_staleness: Duration = 3, level: str | None = None
    ) -> Mirror:
        """Load the keys with a prefix into memory, and keep them current.

        max_staleness is the lowest bound that reads will use. It sets the polling rate.
        """
        return await self._run(load_mirror(self._at(level), prefix, bytes_max, max_staleness))

    async def _items(self, page_after: Callable[[str | None], Request]) -> AsyncIterator[Any]:
        cursor = None
        while True:
            items, cursor = await _loop.run(self._connection, page_after(cursor))
            for item in items:
                yield item
            if cursor is None:
                return

    async def _run(self, call: Call[T]) -> T:
        try:
            request = next(call)
            while True:
                try:
                    result = await _loop.run(self._connection, request)
                except AtollError as error:
                    request = call.throw(error)
                else:
                    request = call.send(result)
        except StopIteration as finished:
            return cast(T, finished.value)


class AsyncClient(BaseClient[AsyncKeyspace]):
    """A client that connects on first use. Share it among event loops and forked processes."""

    _keyspace_class = AsyncKeyspace

    async def close(self) -> None:
        """Close the connections of this process."""
        await _loop.run(self._connection, Request.close())

    async def __aenter__(self) -> "Self":
        await _loop.run(self._connection, Request.connect())
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()


async def connect_async(
    profile: str | PathLike[str] | None = None,
    *,
    dc: str | None = None,
    level: str | None = None,
    timeout: Duration | None = None,
    dc_failover: bool = False,
) -> AsyncClient:
    """Create a client and connect now, so that a wrong profile fails at startup."""
    client = AsyncClient(profile, dc=dc, level=level, timeout=timeout, dc_failover=dc_failover)
    return await client.__aenter__()
