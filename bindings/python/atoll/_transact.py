"""The rounds of transact(): gets become checks, and writes are buffered.

It follows the Rust SDK's loop, which cannot be used: the function must run on the caller's thread.

Invariants
- A function's result is returned only if all its gets belonged to one state of their keyspaces.
- The function runs again only after a failed check, which has written nothing.
- Nothing is committed if the function has left work unfinished.
- The operations on a key take effect in their order.
- One deadline covers all rounds, including the time in the function.
"""

import random
import time
from collections.abc import AsyncGenerator, Coroutine, Generator, Iterable, Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple, Protocol

from ._additions import HIGHEST, LOWEST, Addition
from ._base import BaseKeyspace, Call, Target
from ._native import Request
from ._update import TIME_SHARE_MIN
from .arguments import Data, Duration, Level, to_bytes, to_seconds
from .errors import AtollError, ConditionFailedError, DeadlineError, InvalidError
from .operations import Add, Check, Delete, Expected, GetTyped, Operation, Set
from .results import TypedVersions

KEYS_MAX = 100
KEYSPACES_MAX = 4
# As in the Rust SDK: the default timeout, and the upper bounds of the pauses between rounds.
TIMEOUT_SECONDS = 5.0
PAUSE_SECONDS_MIN = 0.002
PAUSE_SECONDS_MAX = 0.256
# The resolution of a request's timeout.
LEFT_SECONDS_MIN = 0.001
# Results whose code runs only when they are awaited or iterated.
LAZY_TYPES = (Generator, AsyncGenerator, Coroutine, map, filter)


class Key(NamedTuple):
    keyspace: str
    data: bytes


class Handle[V](Protocol):
    """A keyspace with or without a codec, whose view of a transaction is a V."""

    def _view_in(self, current: Round) -> V: ...


class Rounds:
    """The deadline and the pauses of one transact()."""

    def __init__(self, target: Target, timeout: float) -> None:
        self._target = target._replace(level=Level.QUORUM)
        self._timeout = timeout
        self._deadline = time.monotonic() + timeout
        self._pause_max = 0.0

    def in_time(self) -> Target:
        """Return the target with the time that is left."""
        left = self._deadline - time.monotonic()
        if left < LEFT_SECONDS_MIN:
            raise DeadlineError(
                f"the transaction did not finish within {self._timeout:g} s, "
                "which covers all rounds and your function; retry, or raise timeout=",
                retryable=True,
            )
        return self._target._replace(timeout=left)

    def pause_after(self, conflict: ConditionFailedError) -> float:
        """Return the seconds to wait before the next round; raise conflict if the time is over."""
        self._pause_max = min(max(2 * self._pause_max, PAUSE_SECONDS_MIN), PAUSE_SECONDS_MAX)
        if self._deadline - time.monotonic() <= self._pause_max + self._timeout * TIME_SHARE_MIN:
            raise conflict
        # The shared generator may be seeded, and all processes would then pause alike.
        return random.SystemRandom().uniform(0, self._pause_max)


class Round:
    """The gets and writes of one call of the function."""

    def __init__(self, rounds: Rounds, own: BaseKeyspace) -> None:
        self._rounds = rounds
        self._own = own
        self._reads: dict[Key, TypedVersions] = {}
        # The value, or None for a deletion, and the TTL.
        self._writes: dict[Key, tuple[bytes | None, Duration | None]] = {}
        # The additions before a key's first set or delete.
        self._additions: dict[Key, Addition] = {}
        self._keys: set[Key] = set()
        self._keyspaces: set[str] = set()
        # It fails the commit even if the function has caught it.
        self._refusal: AtollError | None = None
        self._is_open = True
        self._is_used_late = False
        self._gets_in_flight: set[object] = set()

    @contextmanager
    def getting(self) -> Iterator[None]:
        """Count a get as in flight, until it ends or is cancelled."""
        get = object()
        self._gets_in_flight.add(get)
        try:
            yield
            self._check_open()
        finally:
            self._gets_in_flight.remove(get)

    def name_of(self, keyspace: BaseKeyspace) -> str:
        return self._own._name_of(keyspace)

    def get_many(self, keyspace: str, keys: Iterable[Data]) -> Call[list[bytes | None]]:
        if isinstance(keys, str):
            raise TypeError("get_many() takes a list of keys, not one string")
        self._check_open()
        used = [self._use(keyspace, key) for key in keys]
        yield from self._read(key for key in used if key not in self._writes)
        return [self._writes[key][0] if key in self._writes else self._sum(key) for key in used]

    def write(self, keyspace: str, data: Data, value: bytes | None, ttl: Duration | None) -> None:
        self._writes[self._use(keyspace, data)] = value, ttl

    def add(self, keyspace: str, data: Data, addition: Addition) -> None:
        key = self._use(keyspace, data)
        with self._refusing(key):
            if key in self._writes:
                value, ttl = self._writes[key]
                self._writes[key] = addition.sum(value), addition.ttl if value is None else ttl
            else:
                self._additions[key] = addition.after(self._additions.get(key))

    def close(self) -> None:
        self._is_open = False

    def check_finished(self, result: object) -> None:
        """Raise if a part of the function, which has returned result, has not run."""
        if isinstance(result, Coroutine):
            result.close()
        if isinstance(result, LAZY_TYPES):
            raise InvalidError(
                f"the function returned a {type(result).__name__} object, whose code has not run, "
                "so nothing was written; do all the work inside the function, "
                "and use AsyncClient for an async def"
            )
        if self._gets_in_flight or self._is_used_late:
            raise InvalidError(
                "the function ended before its tasks or threads, so nothing was written; "
                "wait for them inside the function"
            )

    def commit(self) -> Call[None]:
        """Raise a conflict if a key has changed since it was read."""
        if not (self._writes or self._additions or self._refusal):
            yield from self.verify()
            return
        try:
            yield from self._send()
        except AtollError as error:
            if error.key is None or is_conflict(error):
                raise
            # An amount or a value may come from a key that has changed since.
            try:
                yield from self._read_again()
            except AtollError as other:
                if is_conflict(other):
                    raise
            raise error from None

    def verify(self) -> Call[None]:
        """Like commit(), without the writes. A single get needs no second look."""
        if len(self._reads) > 1:
            yield from self._read_again()

    def _send(self) -> Call[None]:
        if self._refusal:
            raise self._refusal
        # These additions are not sent, so their bounds are tested here.
        replaced = [key for key in self._additions if key in self._writes]
        yield from self._read(replaced)
        for key in replaced:
            self._sum(key)
        keys = list(dict.fromkeys([*self._writes, *self._additions, *self._reads]))
        try:
            yield from self._rounds.in_time().atomic(map(self._operation, keys), None)
        except AtollError as error:
            if error.operation is not None:
                self._name(error, keys[error.operation])
            raise

    def _operation(self, key: Key) -> Operation:
        keyspace, data = key
        version: Expected = self._reads[key].version if key in self._reads else ...
        if key in self._writes:
            value, ttl = self._writes[key]
            if value is None:
                return Delete(data, if_version=version, keyspace=keyspace)
            return Set(data, value, ttl=ttl, if_version=version, keyspace=keyspace)
        if key in self._additions:
            amount, low, high, ttl = self._additions[key]
            return Add(
                data,
                amount,
                at_least=low,
                at_most=high,
                ttl=ttl,
                keyspace=keyspace,
                _if_version=version,
            )
        return Check(data, if_version=version, keyspace=keyspace)

    def _read(self, keys: Iterable[Key]) -> Call[None]:
        unread = [key for key in dict.fromkeys(keys) if key not in self._reads]
        for keyspace in dict.fromkeys(key.keyspace for key in unread):
            yield from self._read_in(keyspace, [key for key in unread if key.keyspace == keyspace])

    def _read_in(self, keyspace: str, unread: list[Key]) -> Call[None]:
        target = self._rounds.in_time()._replace(keyspace=keyspace)
        results: list[TypedVersions | AtollError]
        if len(unread) == 1:
            results = [(yield from target.read_typed(unread[0].data))]
        else:
            results = yield Request.batch(target, [GetTyped(key.data)._encoded for key in unread])
        for key, found in zip(unread, results, strict=True):
            if isinstance(found, AtollError):
                raise found
            self._reads.setdefault(key, found)

    def _read_again(self) -> Call[None]:
        reads = dict(self._reads)
        gets = [GetTyped(key.data, keyspace=key.keyspace) for key in reads]
        current: list[Any] = yield from self._rounds.in_time().atomic(gets, None)
        for index, (key, found) in enumerate(reads.items()):
            if current[index].version != found.version:
                error = ConditionFailedError(
                    "the transaction was not committed, because other writers changed it"
                )
                error.operation, error.version = index, current[index].version
                self._name(error, key)
                raise error

    def _sum(self, key: Key) -> bytes | None:
        """Return the value that was read, after the additions."""
        if key not in self._additions:
            return self._reads[key]._strings().single()
        with self._refusing(key):
            return self._additions[key].sum(self._reads[key]._strings().single())

    def _use(self, keyspace: str, data: Data) -> Key:
        key = Key(keyspace, to_bytes(data))
        self._check_open()
        if key not in self._keys and len(self._keys) >= KEYS_MAX:
            with self._refusing(key):
                raise InvalidError(f"a transaction has at most {KEYS_MAX} keys; split it")
        if keyspace not in self._keyspaces and len(self._keyspaces) >= KEYSPACES_MAX:
            with self._refusing(key):
                raise InvalidError(
                    f"a transaction uses at most {KEYSPACES_MAX} keyspaces; split it"
                )
        self._keys.add(key)
        self._keyspaces.add(keyspace)
        return key

    @contextmanager
    def _refusing(self, key: Key) -> Iterator[None]:
        """Name the key in an error, which then fails the commit."""
        try:
            yield
        except AtollError as error:
            self._name(error, key)
            self._refusal = self._refusal or error
            raise

    def _name(self, error: AtollError, key: Key) -> None:
        error.keyspace, error.key = key
        place = "" if key.keyspace == self._own.name else f" in keyspace `{key.keyspace}`"
        error.args = (f"key {key.data!r}{place}: {error}",)

    def _check_open(self) -> None:
        if not self._is_open:
            self._is_used_late = True
            raise InvalidError("the transaction has ended; use it only inside its function")


class BaseTransaction:
    """What transactions with and without a codec share."""

    _round: Round
    _name: str

    def keyspace[V](self, keyspace: Handle[V]) -> V:
        """Return a view whose keys are in another serial keyspace of this client, with its codec.

        All views commit together, and can use up to four keyspaces.
        """
        if not hasattr(keyspace, "_view_in"):
            raise TypeError(f"keyspace() takes the result of client.keyspace(), not {keyspace!r}")
        return keyspace._view_in(self._round)

    def delete(self, key: Data) -> None:
        """Delete the key when the transaction commits."""
        self._round.write(self._name, key, None, None)

    def add(
        self,
        key: Data,
        amount: int = 1,
        *,
        at_least: int | None = None,
        at_most: int | None = None,
        ttl: Duration | None = None,
    ) -> None:
        """Add to a counter when the transaction commits. ttl applies to a new one.

        This does not read the key, so it does not conflict with concurrent additions. If the sum is
        out of bounds, transact() raises ConditionFailedError with .key, and does not run again.
        """
        # Refuses invalid arguments now.
        Add(key, amount, at_least=at_least, at_most=at_most, ttl=ttl)
        low = LOWEST if at_least is None else at_least
        high = HIGHEST if at_most is None else at_most
        self._round.add(self._name, key, Addition(amount, low, high, ttl))


def is_conflict(error: AtollError) -> bool:
    """Whether a key has changed since it was read. A failed bound has the counter's value."""
    return isinstance(error, ConditionFailedError) and error.value is None


def begin(target: Target, timeout: Duration | None) -> Call[Rounds]:
    """Connect if necessary, and start the deadline."""
    if timeout is not None:
        target = target._replace(timeout=to_seconds(timeout))
    allowed: float = yield Request.timeout(target)
    return Rounds(target, max(allowed, TIMEOUT_SECONDS) if target.timeout is None else allowed)
