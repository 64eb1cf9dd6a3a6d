"""Change feeds and watches."""

import threading
from collections import deque
from collections.abc import AsyncIterator, Generator, Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any, Literal, NamedTuple

from . import _loop, _native
from ._base import BaseKeyspace, Target
from ._native import Connection, Request
from .arguments import Data, Duration, check_range, seconds, to_bytes
from .errors import InvalidError
from .results import FeedPage, KeyState

PAGE_SIZE_MAX = 4096


class FeedOptions(NamedTuple):
    kind: Literal["changes", "watch", "watch_prefix"]
    key: bytes
    from_start: bool
    wait: float
    cursor: str | None = None
    segment: tuple[int, int] = (0, 1)
    page_size: int = 1000


class BaseFeed:
    def __init__(self, connection: Connection, target: Target, options: FeedOptions) -> None:
        self._connection = connection
        self._target = target
        self._native = _native.Feed(options)
        self._starts_now = options.cursor is None and not options.from_start
        self._received = 0
        # The last page, until it is returned or the iteration has passed it.
        self._page: FeedPage | None = None
        self._unread: deque[KeyState] = deque()
        self._reading = threading.Lock()

    @contextmanager
    def _request(self, *, retries: bool) -> Iterator[Request]:
        if not self._reading.acquire(blocking=False):
            raise InvalidError("another thread or task is reading this feed; use one for each")
        try:
            yield Request.feed_page(self._target, self._native, self._received, retries)
        finally:
            self._reading.release()

    def _accept(self, page: FeedPage) -> FeedPage:
        self._page = page
        self._unread = deque(page.states)
        self._received += 1
        return page

    def _take(self, page: FeedPage) -> FeedPage:
        rest = replace(page, states=list(self._unread))
        self._page = None
        self._unread.clear()
        return rest


class Feed(BaseFeed):
    """An endless iterator over the states of changed keys. It waits out outages."""

    def __init__(self, connection: Connection, target: Target, options: FeedOptions) -> None:
        super().__init__(connection, target, options)
        if self._starts_now:
            self._fetch(retries=False)

    def next_page(self) -> FeedPage:
        """Return the next page, which may be empty. After an error, call it again to retry."""
        return self._take(self._page or self._fetch(retries=False))

    def pages(self) -> Iterator[FeedPage]:
        """Iterate over the pages, and wait out outages."""
        while True:
            yield self._take(self._page or self._fetch(retries=True))

    def __iter__(self) -> Feed:
        return self

    def __next__(self) -> KeyState:
        while not self._unread:
            self._fetch(retries=True)
        return self._unread.popleft()

    def _fetch(self, *, retries: bool) -> FeedPage:
        with self._request(retries=retries) as request:
            return self._accept(self._connection.run(request))


class AsyncFeed(BaseFeed):
    """A Feed for asyncio. It begins when it is awaited or first read. Cancelling loses nothing."""

    async def next_page(self) -> FeedPage:
        """Return the next page, which may be empty. After an error, call it again to retry."""
        return self._take(self._page or await self._fetch(retries=False))

    async def pages(self) -> AsyncIterator[FeedPage]:
        """Iterate over the pages, and wait out outages."""
        while True:
            yield self._take(self._page or await self._fetch(retries=True))

    def __await__(self) -> Generator[Any, None, AsyncFeed]:
        if self._starts_now and not self._received:
            yield from self._fetch(retries=False).__await__()
        return self

    def __aiter__(self) -> AsyncFeed:
        return self

    async def __anext__(self) -> KeyState:
        while not self._unread:
            await self._fetch(retries=True)
        return self._unread.popleft()

    async def _fetch(self, *, retries: bool) -> FeedPage:
        with self._request(retries=retries) as request:
            return self._accept(await _loop.run(self._connection, request))


class FeedSource[F: BaseFeed](BaseKeyspace):
    _feed_class: type[F]

    def changes(
        self,
        prefix: Data = b"",
        *,
        cursor: str | None = None,
        from_start: bool = False,
        segment: tuple[int, int] = (0, 1),
        page_size: int = 1000,
        wait: Duration = 30,
        level: str | None = None,
    ) -> F:
        """Follow changed keys: after cursor if there is one, else from now or from the start.

        Intermediate writes may be skipped, states may repeat, and expiry is not reported.
        segment is (index, count). A request waits at most 30 seconds for a change.
        """
        index, count = segment
        check_range("the number of segments", count, 1, 2**32 - 1)
        check_range("the segment", index, 0, count - 1)
        check_range("page_size", page_size, 1, PAGE_SIZE_MAX)
        options = FeedOptions(
            "changes",
            to_bytes(prefix),
            from_start,
            seconds(wait),
            cursor,
            (index, count),
            page_size,
        )
        return self._feed_class(self._connection, self._at(level), options)

    def watch(
        self, key: Data, *, from_start: bool = False, wait: Duration = 30, level: str | None = None
    ) -> F:
        """Follow one key, without repeats. from_start returns its current value first."""
        options = FeedOptions("watch", to_bytes(key), from_start, seconds(wait))
        return self._feed_class(self._connection, self._at(level), options)

    def watch_prefix(
        self,
        prefix: Data,
        *,
        from_start: bool = False,
        wait: Duration = 30,
        level: str | None = None,
    ) -> F:
        """Like watch(), for all keys with a prefix."""
        options = FeedOptions("watch_prefix", to_bytes(prefix), from_start, seconds(wait))
        return self._feed_class(self._connection, self._at(level), options)
