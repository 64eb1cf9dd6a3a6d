# Generated from aio.py by `bindings/python/generate_blocking.py`. Do not edit.
"""The blocking client."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from os import PathLike
from time import sleep
from typing import Any, Self, Unpack, cast

from ._base import BaseClient, Call
from ._codecs import RAW, Codec, Format, SiblingRule
from ._edits import ByField, Number
from ._native import Lease, Request
from ._queries import Bounds, PatchDocument, Query
from ._scans import Pager, Range
from ._transact import BaseTransaction, Round, begin, is_conflict
from ._update import Resolver, Update
from .arguments import Credentials, Data, Decision, Duration, RequestId, to_bytes
from .errors import AtollError, ConditionFailedError, InvalidError
from .feeds import Feed, FeedSource
from .mirrors import Mirror, load_mirror
from .operations import (
    Add,
    Change,
    Check,
    Delete,
    EditMap,
    EditSet,
    EditSortedSet,
    Expected,
    Get,
    Operation,
    Patch,
    Put,
    Set,
    Touch,
)
from .results import Item, Page, Result, TypedItem, TypedVersions, Updated, Versions, Written


class Keyspace(FeedSource[Feed]):
    """The keys of one keyspace."""

    _feed_class = Feed

    def with_codec[T](
        self, codec: Codec[T], *, siblings: SiblingRule[T] = "raise"
    ) -> CodecKeyspace[T]:
        """Return a handle that encodes and decodes values, for example with atoll.JSON.

        siblings says what its reads do with concurrent values: "raise" SiblingsError, return the
        "newest", or call a function that merges a list of them.
        """
        return CodecKeyspace(self, Format(codec, siblings))

    def get(self, key: Data, *, level: str | None = None) -> bytes | None:
        """Return the value or None; raise SiblingsError if there are concurrent values."""
        return (self._run(self._at(level).read(Get(key)))).single()

    def get_versions(self, key: Data, *, level: str | None = None) -> Versions:
        """Return all values of the key, with their context."""
        return self._run(self._at(level).read(Get(key)))

    def get_typed(self, key: Data, *, level: str | None = None) -> TypedVersions:
        """Like get_versions(), including Redis collections and memcached flags."""
        return self._run(self._at(level).read_typed(key))

    def get_many(self, keys: Iterable[Data], *, level: str | None = None) -> list[bytes | None]:
        """Like get() for each key, concurrently."""
        return self._run(self._at(level).get_many(keys, RAW))

    def set(
        self,
        key: Data,
        value: Data,
        *,
        ttl: Duration | None = None,
        level: str | None = None,
        if_absent: bool = False,
        if_present: bool = False,
        if_version: Expected = ...,
        flags: int = 0,
    ) -> Written:
        """Replace the current values of the key."""
        return self._run(
            self._at(level).write(
                Set(
                    key,
                    value,
                    ttl=ttl,
                    if_absent=if_absent,
                    if_present=if_present,
                    if_version=if_version,
                    flags=flags,
                )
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
        if_present: bool = False,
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
                    if_present=if_present,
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
        if_present: bool = False,
        if_version: Expected = ...,
    ) -> None:
        """Delete the current values, or those that the context covers."""
        self._run(
            self._at(level).delete(
                Delete(key, context=context, if_present=if_present, if_version=if_version)
            )
        )

    def check(
        self,
        key: Data,
        *,
        level: str | None = None,
        if_absent: bool = False,
        if_present: bool = False,
        if_version: Expected = ...,
    ) -> None:
        """Raise ConditionFailedError unless a key of a serial keyspace meets the condition."""
        check = Check(key, if_absent=if_absent, if_present=if_present, if_version=if_version)
        self._run(self._at(level).check(check))

    def add(
        self,
        key: Data,
        amount: int = 1,
        *,
        at_least: int | None = None,
        at_most: int | None = None,
        ttl: Duration | None = None,
        renew_ttl: Duration | None = None,
        level: str | None = None,
        once: RequestId | None = None,
    ) -> int:
        """Add to a counter, and return the sum. ttl applies to a new one.

        The keyspace must be serial, which allows bounds, or merged, which allows once.
        Attempts with the same once=request_id() count once, so they are safe to retry.
        renew_ttl is like ttl, but also extends the TTL of an existing key, as touch() does.
        """
        change = Add(
            key, amount, at_least=at_least, at_most=at_most, ttl=ttl, renew_ttl=renew_ttl, once=once
        )
        return (self.apply(change, level=level)).sum

    def edit_map(
        self,
        key: Data,
        *,
        remove: Iterable[Data] = (),
        set: ByField[Data] | None = None,
        add: ByField[Number] | None = None,
        ttl: Duration | None = None,
        renew_ttl: Duration | None = None,
        once: RequestId | None = None,
        level: str | None = None,
    ) -> dict[bytes, float]:
        """Atomically remove, set and add to fields, in this order; return the sums of add.

        The keyspace must be serial or merged. ttl, renew_ttl and once are as for add(), and once
        excludes remove and set. An empty edit changes no field.
        """
        change = EditMap(
            key, remove=remove, set=set, add=add, ttl=ttl, renew_ttl=renew_ttl, once=once
        )
        return (self.apply(change, level=level)).sums

    def edit_set(
        self,
        key: Data,
        *,
        remove: Iterable[Data] = (),
        insert: Iterable[Data] = (),
        ttl: Duration | None = None,
        renew_ttl: Duration | None = None,
        level: str | None = None,
    ) -> None:
        """Like edit_map(), for the members of a set."""
        change = EditSet(key, remove=remove, insert=insert, ttl=ttl, renew_ttl=renew_ttl)
        self.apply(change, level=level)

    def edit_sorted_set(
        self,
        key: Data,
        *,
        remove: Iterable[Data] = (),
        set: ByField[Number] | None = None,
        add: ByField[Number] | None = None,
        ttl: Duration | None = None,
        renew_ttl: Duration | None = None,
        once: RequestId | None = None,
        level: str | None = None,
    ) -> dict[bytes, float]:
        """Like edit_map(), for the members and scores of a sorted set."""
        change = EditSortedSet(
            key, remove=remove, set=set, add=add, ttl=ttl, renew_ttl=renew_ttl, once=once
        )
        return (self.apply(change, level=level)).sums

    def patch(
        self,
        key: Data,
        patch: PatchDocument,
        *,
        create: bool = False,
        level: str | None = None,
        if_absent: bool = False,
        if_version: Expected = ...,
    ) -> bytes:
        """Change fields of a JSON value atomically, and return the new value.

        patch is a dict (Merge Patch), a list of operations (JSON Patch, with "increment"), or the
        JSON text of either. An int or Decimal is never rounded. A list or a condition needs a
        serial keyspace. A missing key raises KeyNotFoundError, unless create starts from {}.
        """
        change = Patch(key, patch, create=create, if_absent=if_absent, if_version=if_version)
        return (self.apply(change, level=level)).value

    def apply[T](self, change: Change[T], *, level: str | None = None) -> T:
        """Run one Add, Patch, EditMap, EditSet or EditSortedSet, and return its whole result."""
        return self._run(self._at(level).apply(change))

    def field(self, key: Data, field: Data, *, level: str | None = None) -> bytes | None:
        """Return one field of a map, or None."""
        return self._run(self._at(level).field(key, field))

    def contains(self, key: Data, member: Data, *, level: str | None = None) -> bool:
        """Return whether a set has this member."""
        return self._run(self._at(level).contains(key, member))

    def score(self, key: Data, member: Data, *, level: str | None = None) -> float | None:
        """Return the score of a member of a sorted set, or None."""
        return self._run(self._at(level).score(key, member))

    def rank(
        self, key: Data, member: Data, *, lowest_first: bool = False, level: str | None = None
    ) -> int | None:
        """Return the rank of a member of a sorted set, or None. The highest score has rank 0."""
        return self._run(self._at(level).rank(key, member, lowest_first=lowest_first))

    def top(
        self, key: Data, count: int, *, lowest_first: bool = False, level: str | None = None
    ) -> list[tuple[bytes, float]]:
        """Return up to count members of a sorted set with their scores, highest first."""
        return self._run(self._at(level).top(key, count, lowest_first=lowest_first))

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
        """Extend the TTL to at least this duration, and return the values.

        The value of a collection has no data here; touch_typed() returns it.
        """
        return self._run(self._at(level).read(Touch(key, ttl)))

    def touch_typed(self, key: Data, ttl: Duration, *, level: str | None = None) -> TypedVersions:
        """Like touch(), with the result of get_typed()."""
        return self._run(self._at(level).touch_typed(key, ttl))

    def try_update(
        self,
        key: Data,
        change: Callable[[list[bytes]], Data | Decision],
        *,
        ttl: Duration | None = None,
        keep_ttl: bool = False,
        remove_ttl: bool = False,
        level: str | None = None,
    ) -> Updated[bytes]:
        """Store change(values), which may also return atoll.KEEP or atoll.DELETE, or raise.

        change receives every sibling, oldest first, and may be called several times. One timeout
        covers all rounds.

        The result keeps the memcached flags. Its TTL is ttl or the keyspace's default; without
        either, it keeps its expiry (of siblings, the latest). With keep_ttl, it always does, and
        ttl applies only to a new key. remove_ttl makes the result permanent.

        In a merged keyspace, concurrent string writes are last-write-wins, so an update in
        another datacenter can be lost.
        """
        update = Update(self._at(level), key, ttl, keep_ttl, remove_ttl)
        return self._run(update.attempt(RAW, change))

    def update(
        self,
        key: Data,
        resolve: Resolver,
        *,
        ttl: Duration | None = None,
        keep_ttl: bool = False,
        remove_ttl: bool = False,
        level: str | None = None,
    ) -> bytes | None:
        """Store and return resolve(values). None deletes the key, so prefer try_update().

        The options are those of try_update().
        """
        update = Update(self._at(level), key, ttl, keep_ttl, remove_ttl)
        return self._run(update.resolve(resolve))

    def batch(
        self,
        operations: Iterable[Operation],
        *,
        level: str | None = None,
        atomic: bool = False,
        once: RequestId | None = None,
    ) -> list[Result]:
        """Run operations concurrently, not atomically; raise BatchError if any fails.

        With atomic, they are one transaction on up to 100 keys of serial keyspaces: either only
        gets, or only sets, deletes, additions, patches and checks. If a condition, bound or limit
        fails, nothing is written, and its error has the index in .operation. An unknown outcome is
        retried, by default for 5 s. For ten minutes, every atomic batch with the same
        once=request_id() and operations gets the first result.
        """
        if atomic:
            return self._run(self._at(level).atomic(operations, once, self._name_of))
        if once is not None:
            raise InvalidError("once= needs atomic=True; otherwise, pass it to each Add or edit")
        return self._run(self._at(level).batch(operations))

    def transact[R](
        self,
        function: Callable[[Transaction], R],
        *,
        timeout: Duration | None = None,
    ) -> R:
        """Run function as a transaction on up to 100 keys of a serial keyspace; return its result.

        Its writes take effect together, and only if no key that it has read has changed. Otherwise
        it runs again, so it must have no other effects. If it raises, nothing is written. The same
        holds, with InvalidError, if it ends with a get in flight or returns code that has not run.

        timeout covers all rounds. It defaults to that of keyspace(), or else to at least 5 s. If
        other writers keep changing the keys until then, this raises ConditionFailedError.
        """
        rounds = self._run(begin(self._target, timeout))
        while True:
            current = Round(rounds, self)
            try:
                result = function(self._view_in(current))
            except Exception:
                # The exception may come from gets that saw different states of the keyspaces.
                conflict = None
                with suppress(AtollError):
                    conflict = self._conflict_of(current, current.verify())
                if conflict is None:
                    raise
            else:
                current.close()
                # Work that the function has only scheduled starts now, and is noticed.
                sleep(0)
                current.check_finished(result)
                if (conflict := self._conflict_of(current, current.commit())) is None:
                    return result
            sleep(rounds.pause_after(conflict))

    def scan(
        self,
        prefix: Data = b"",
        *,
        start: Data = b"",
        end: Data = b"",
        reverse: bool = False,
        limit: int | None = None,
        segment: tuple[int, int] = (0, 1),
        page_size: int = 1000,
        level: str | None = None,
    ) -> Iterator[Item]:
        """Iterate over at most limit keys with their values, where start <= key < end.

        reverse returns the same keys in descending order, and needs a prefix within one group.
        segment is (index, count), for parallel scans.
        """
        keys = Range(prefix, start, end, segment, reverse=reverse)
        return self._items(Pager(self._at(level), keys, "strings", page_size, limit=limit))

    def scan_typed(
        self,
        prefix: Data = b"",
        *,
        start: Data = b"",
        end: Data = b"",
        reverse: bool = False,
        limit: int | None = None,
        segment: tuple[int, int] = (0, 1),
        page_size: int = 1000,
        level: str | None = None,
    ) -> Iterator[TypedItem]:
        """Like scan(), including Redis collections and memcached flags."""
        keys = Range(prefix, start, end, segment, reverse=reverse)
        return self._items(Pager(self._at(level), keys, "typed", page_size, limit=limit))

    def keys(
        self,
        prefix: Data = b"",
        *,
        start: Data = b"",
        end: Data = b"",
        reverse: bool = False,
        limit: int | None = None,
        segment: tuple[int, int] = (0, 1),
        page_size: int = 1000,
        level: str | None = None,
    ) -> Iterator[bytes]:
        """Like scan(), without transferring values."""
        keys = Range(prefix, start, end, segment, reverse=reverse)
        pager = Pager(self._at(level), keys, "keys", page_size, limit=limit)
        return (item.key for item in self._items(pager))

    def scan_page(
        self,
        prefix: Data = b"",
        *,
        cursor: str | None = None,
        start: Data = b"",
        end: Data = b"",
        reverse: bool = False,
        segment: tuple[int, int] = (0, 1),
        page_size: int = 1000,
        level: str | None = None,
    ) -> Page[TypedItem]:
        """Return one page of scan_typed(). To resume, repeat the arguments with its cursor."""
        keys = Range(prefix, start, end, segment, reverse=reverse)
        pager = Pager(self._at(level), keys, "typed", page_size, cursor=cursor)
        return self._run(pager.next_page())

    def query(
        self,
        index: str,
        *,
        reverse: bool = False,
        limit: int | None = None,
        page_size: int = 1000,
        level: str | None = None,
        **bounds: Unpack[Bounds],
    ) -> Iterator[Item]:
        """Iterate over at most limit keys with their values, in the order of a secondary index.

        eq lists the values of the leading fields. gt, gte, lt, lte and prefix apply to the next
        field. An index with --per-group needs group. An int or Decimal is never rounded.
        A query is not a snapshot: a key that is being written can appear twice, or not at all.
        """
        keys = Query(index, bounds, reverse=reverse)
        return self._items(Pager(self._at(level), keys, "strings", page_size, limit=limit))

    def query_keys(
        self,
        index: str,
        *,
        reverse: bool = False,
        limit: int | None = None,
        page_size: int = 1000,
        level: str | None = None,
        **bounds: Unpack[Bounds],
    ) -> Iterator[bytes]:
        """Like query(), without transferring values."""
        keys = Query(index, bounds, reverse=reverse)
        pager = Pager(self._at(level), keys, "keys", page_size, limit=limit)
        return (item.key for item in self._items(pager))

    def query_page(
        self,
        index: str,
        *,
        cursor: str | None = None,
        reverse: bool = False,
        page_size: int = 1000,
        level: str | None = None,
        **bounds: Unpack[Bounds],
    ) -> Page[TypedItem]:
        """Return one page of a query. To resume, repeat the arguments with its cursor."""
        keys = Query(index, bounds, reverse=reverse)
        pager = Pager(self._at(level), keys, "typed", page_size, cursor=cursor)
        return self._run(pager.next_page())

    def mirror(
        self, prefix: Data, bytes_max: int, *, max_staleness: Duration = 3, level: str | None = None
    ) -> Mirror:
        """Load the keys with a prefix into memory, and keep them current.

        max_staleness is the lowest bound that reads will use. It sets the polling rate.
        """
        return self._run(load_mirror(self._at(level), prefix, bytes_max, max_staleness))

    def _view_in(self, current: Round) -> Transaction:
        return Transaction(self, current)

    def _items(self, pager: Pager) -> Iterator[Any]:
        while pager.has_more():
            yield from (self._run(pager.next_page())).items

    def _conflict_of(self, current: Round, end: Call[None]) -> ConditionFailedError | None:
        current.close()
        try:
            self._run(end)
        except ConditionFailedError as error:
            if not is_conflict(error):
                raise
            return error
        return None

    def _run[T](self, call: Call[T]) -> T:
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


class CodecKeyspace[T]:
    """A keyspace whose values are of type T, returned by with_codec()."""

    def __init__(self, raw: Keyspace, form: Format[T]) -> None:
        self.raw = raw
        """The same keyspace without the codec. Its methods describe the options."""
        self._form = form

    def get(self, key: Data, *, level: str | None = None) -> T | None:
        """Return the value or None. The sibling rule changes nothing that is stored."""
        return self._form.value(key, self.raw.get_versions(key, level=level))

    def get_many(self, keys: Iterable[Data], *, level: str | None = None) -> list[T | None]:
        """Like get() for each key, concurrently."""
        return self.raw._run(self.raw._at(level).get_many(keys, self._form))

    def set(
        self,
        key: Data,
        value: T,
        *,
        ttl: Duration | None = None,
        level: str | None = None,
        if_absent: bool = False,
        if_present: bool = False,
        if_version: Expected = ...,
    ) -> Written:
        """Replace the current values of the key."""
        return self.raw.set(
            key,
            self._form.encode(value),
            ttl=ttl,
            level=level,
            if_absent=if_absent,
            if_present=if_present,
            if_version=if_version,
        )

    def delete(
        self,
        key: Data,
        *,
        level: str | None = None,
        if_present: bool = False,
        if_version: Expected = ...,
    ) -> None:
        """Delete the current values."""
        self.raw.delete(key, level=level, if_present=if_present, if_version=if_version)

    def patch(
        self,
        key: Data,
        patch: PatchDocument,
        *,
        create: bool = False,
        level: str | None = None,
        if_absent: bool = False,
        if_version: Expected = ...,
    ) -> T:
        """Change fields of a JSON value atomically, and return the new value."""
        change = Patch(key, patch, create=create, if_absent=if_absent, if_version=if_version)
        return self.raw._run(self.raw._at(level).patch(change, self._form))

    def touch(self, key: Data, ttl: Duration, *, level: str | None = None) -> T | None:
        """Extend the TTL to at least this duration, and return the value or None."""
        return self._form.value(key, self.raw.touch(key, ttl, level=level))

    def try_update(
        self,
        key: Data,
        change: Callable[[list[T]], T | Decision],
        *,
        ttl: Duration | None = None,
        keep_ttl: bool = False,
        remove_ttl: bool = False,
        level: str | None = None,
    ) -> Updated[T]:
        """Store change(values). It receives every sibling, whatever the sibling rule is."""
        update = Update(self.raw._at(level), key, ttl, keep_ttl, remove_ttl)
        return self.raw._run(update.attempt(self._form, change))

    def transact[R](
        self,
        function: Callable[[CodecTransaction[T]], R],
        *,
        timeout: Duration | None = None,
    ) -> R:
        """Run function as a transaction, and return its result."""
        return self.raw.transact(lambda raw: function(raw.keyspace(self)), timeout=timeout)

    def scan(
        self,
        prefix: Data = b"",
        *,
        start: Data = b"",
        end: Data = b"",
        reverse: bool = False,
        limit: int | None = None,
        segment: tuple[int, int] = (0, 1),
        page_size: int = 1000,
        level: str | None = None,
    ) -> Iterator[tuple[bytes, T]]:
        """Iterate over keys with their values."""
        keys = Range(prefix, start, end, segment, reverse=reverse)
        pager = Pager(self.raw._at(level), keys, "strings", page_size, limit=limit)
        return (self._form.pair(*item) for item in self.raw._items(pager))

    def scan_page(
        self,
        prefix: Data = b"",
        *,
        cursor: str | None = None,
        start: Data = b"",
        end: Data = b"",
        reverse: bool = False,
        segment: tuple[int, int] = (0, 1),
        page_size: int = 1000,
        level: str | None = None,
    ) -> Page[tuple[bytes, T]]:
        """Return one page of scan(). To resume, repeat the arguments with its cursor."""
        keys = Range(prefix, start, end, segment, reverse=reverse)
        pager = Pager(self.raw._at(level), keys, "typed", page_size, cursor=cursor)
        return self._form.page(self.raw._run(pager.next_page()))

    def query(
        self,
        index: str,
        *,
        reverse: bool = False,
        limit: int | None = None,
        page_size: int = 1000,
        level: str | None = None,
        **bounds: Unpack[Bounds],
    ) -> Iterator[tuple[bytes, T]]:
        """Iterate over keys with their values, in the order of a secondary index."""
        keys = Query(index, bounds, reverse=reverse)
        pager = Pager(self.raw._at(level), keys, "strings", page_size, limit=limit)
        return (self._form.pair(*item) for item in self.raw._items(pager))

    def query_page(
        self,
        index: str,
        *,
        cursor: str | None = None,
        reverse: bool = False,
        page_size: int = 1000,
        level: str | None = None,
        **bounds: Unpack[Bounds],
    ) -> Page[tuple[bytes, T]]:
        """Return one page of query(). To resume, repeat the arguments with its cursor."""
        keys = Query(index, bounds, reverse=reverse)
        pager = Pager(self.raw._at(level), keys, "typed", page_size, cursor=cursor)
        return self._form.page(self.raw._run(pager.next_page()))

    def _view_in(self, current: Round) -> CodecTransaction[T]:
        return CodecTransaction(self.raw._view_in(current), self._form)


class Transaction(BaseTransaction):
    """What the function of transact() reads and writes through."""

    def __init__(self, keyspace: Keyspace, current: Round) -> None:
        self._keyspace, self._round, self._name = keyspace, current, current.name_of(keyspace)

    def get(self, key: Data) -> bytes | None:
        """Return the value or None, including this transaction's writes. A key is read once."""
        return (self.get_many([key]))[0]

    def get_many(self, keys: Iterable[Data]) -> list[bytes | None]:
        """Like get() for each key, concurrently."""
        with self._round.getting():
            return self._keyspace._run(self._round.get_many(self._name, keys))

    def set(self, key: Data, value: Data, *, ttl: Duration | None = None) -> None:
        """Set the key when the transaction commits."""
        self._round.write(self._name, key, to_bytes(value), ttl)


class CodecTransaction[T](BaseTransaction):
    """A transaction whose values are of type T."""

    def __init__(self, raw: Transaction, form: Format[T]) -> None:
        self.raw = raw
        """The same transaction without the codec."""
        self._form, self._round, self._name = form, raw._round, raw._name

    def get(self, key: Data) -> T | None:
        """Return the value or None, including this transaction's writes. A key is read once."""
        return (self.get_many([key]))[0]

    def get_many(self, keys: Iterable[Data]) -> list[T | None]:
        """Like get() for each key, concurrently."""
        listed = keys if isinstance(keys, str) else list(keys)
        found = zip(listed, self.raw.get_many(listed), strict=True)
        return [None if data is None else self._form.decode(key, data) for key, data in found]

    def set(self, key: Data, value: T, *, ttl: Duration | None = None) -> None:
        """Set the key when the transaction commits."""
        self.raw.set(key, self._form.encode(value), ttl=ttl)


class Client(BaseClient[Keyspace]):
    """A client that connects on first use. Share it among threads and forked processes."""

    _keyspace_class = Keyspace

    def close(self) -> None:
        """Close the connections of this process."""
        self._connection.run(Request.close())

    def __enter__(self) -> Self:
        self._connection.run(Request.connect())
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()


def connect(
    profile: str | PathLike[str] | None = None,
    *,
    seeds: Iterable[str] | None = None,
    credentials: Credentials | None = None,
    dc: str | None = None,
    level: str | None = None,
    timeout: Duration | None = None,
    dc_failover: bool = False,
) -> Client:
    """Create a client and connect now, so that a wrong profile fails at startup."""
    client = Client(
        profile,
        seeds=seeds,
        credentials=credentials,
        dc=dc,
        level=level,
        timeout=timeout,
        dc_failover=dc_failover,
    )
    return client.__enter__()
