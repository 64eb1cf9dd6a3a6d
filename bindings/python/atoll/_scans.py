"""The arguments of a scan, and the progress of a scan or query."""

import sys
from typing import Any, Literal

from ._base import Call, Target
from ._native import Request
from ._queries import Query
from .arguments import Data, check_range, to_bytes
from .results import Page

# As in the Rust SDK.
PAGE_SIZE_MAX = 10_000
SEGMENTS_MAX = 65_536

Form = Literal["keys", "strings", "typed"]


class Range:
    """The keys of a scan, and their order."""

    def __init__(
        self, prefix: Data, start: Data, end: Data, segment: tuple[int, int], *, reverse: bool
    ) -> None:
        index, count = segment
        check_range("the number of segments", count, 1, SEGMENTS_MAX)
        check_range("the segment", index, 0, count - 1)
        self.encoded = (to_bytes(prefix), to_bytes(start), to_bytes(end), (index, count), reverse)


class Pager:
    """Fetches the pages of a scan or query in order."""

    def __init__(
        self,
        target: Target,
        keys: Range | Query,
        form: Form,
        page_size: int,
        *,
        limit: int | None = None,
        cursor: str | None = None,
    ) -> None:
        check_range("page_size", page_size, 1, PAGE_SIZE_MAX)
        check_range("limit", limit, 0, sys.maxsize)
        self._target = target
        self._keys = keys
        self._form = form
        self._page_size = page_size
        self._cursor = cursor
        self._left = sys.maxsize if limit is None else limit

    def has_more(self) -> bool:
        return self._left > 0

    def next_page(self) -> Call[Page[Any]]:
        size = min(self._page_size, self._left)
        request = Request.page(self._target, self._keys.encoded, size, self._form, self._cursor)
        items, self._cursor = yield request
        self._left = 0 if self._cursor is None else self._left - len(items)
        return Page(items, self._cursor)
