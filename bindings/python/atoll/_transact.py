"""The rounds of transact(): gets become checks, and writes are buffered.

It follows the Rust SDK's loop, which cannot be used: the function must run on the caller's thread.

Invariants
- A function's result is returned only if all its gets belonged to one state of the keyspace.
- The function runs again only after a failed check, which has written nothing.
- Nothing is committed if the function has left work unfinished.
- One deadline covers all rounds, including the time in the function.
"""

import random
import time
from collections.abc import AsyncGenerator, Coroutine, Generator, Iterator
from contextlib import contextmanager
from typing import Any

from ._base import Call, Target
from ._native import Request
from ._update import TIME_SHARE_MIN
from .arguments import Data, Duration, Level, to_bytes, to_seconds
from .errors import ConditionFailedError, DeadlineError, InvalidError
from .operations import Check, Delete, Expected, GetTyped, Operation, Set
from .results import TypedVersions

# As in the Rust SDK: the default timeout, and the upper bounds of the pauses between rounds.
TIMEOUT_SECONDS = 5.0
PAUSE_SECONDS_MIN = 0.002
PAUSE_SECONDS_MAX = 0.256
# The resolution of a request's timeout.
LEFT_SECONDS_MIN = 0.001
# Results whose code runs only when they are awaited or iterated.
LAZY_TYPES = (Generator, AsyncGenerator, Coroutine, map, filter)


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

    def __init__(self, rounds: Rounds) -> None:
        self._rounds = rounds
        self._reads: dict[bytes, TypedVersions] = {}
        # The value, or None for a deletion, and the TTL.
        self._writes: dict[bytes, tuple[bytes | None, Duration | None]] = {}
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

    def get(self, key: Data) -> Call[bytes | None]:
        key = to_bytes(key)
        self._check_open()
        if key not in self._writes and key not in self._reads:
            found = yield from self._rounds.in_time().read_typed(key)
            self._reads.setdefault(key, found)
        if key in self._writes:
            return self._writes[key][0]
        return self._reads[key]._strings().single()

    def write(self, key: Data, value: bytes | None, ttl: Duration | None = None) -> None:
        self._check_open()
        self._writes[to_bytes(key)] = value, ttl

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
        """Raise ConditionFailedError if a key has changed since it was read."""
        if not self._writes:
            yield from self.verify()
            return
        operations: list[Operation] = []
        for key, (value, ttl) in self._writes.items():
            version: Expected = self._reads[key].version if key in self._reads else ...
            operations.append(
                Delete(key, if_version=version)
                if value is None
                else Set(key, value, ttl=ttl, if_version=version)
            )
        operations += (
            Check(key, if_version=found.version)
            for key, found in self._reads.items()
            if key not in self._writes
        )
        yield from self._rounds.in_time().atomic(operations, None)

    def verify(self) -> Call[None]:
        """Like commit(), without the writes. A single get needs no second look."""
        reads = dict(self._reads)
        if len(reads) <= 1:
            return
        current: list[Any] = yield from self._rounds.in_time().atomic(map(GetTyped, reads), None)
        for index, (key, found) in enumerate(reads.items()):
            if current[index].version != found.version:
                error = ConditionFailedError(
                    f"the transaction was not committed, because other writers changed {key!r}"
                )
                error.operation, error.version = index, current[index].version
                raise error

    def _check_open(self) -> None:
        if not self._is_open:
            self._is_used_late = True
            raise InvalidError("the transaction has ended; use it only inside its function")


def begin(target: Target, timeout: Duration | None) -> Call[Rounds]:
    """Connect if necessary, and start the deadline."""
    if timeout is not None:
        target = target._replace(timeout=to_seconds(timeout))
    allowed: float = yield Request.timeout(target)
    return Rounds(target, max(allowed, TIMEOUT_SECONDS) if target.timeout is None else allowed)
