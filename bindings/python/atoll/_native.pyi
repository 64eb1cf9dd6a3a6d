from os import PathLike
from typing import Any, Literal, TypeAlias, final

from ._edits import Changes
from .feeds import FeedOptions
from .results import TypedVersions

VERSION: str

# Keyspace, level, timeout, traceparent, sloppy.
_Target: TypeAlias = tuple[str, str | None, float | None, str | None, bool]
# Verb, key, value, flags, TTL, expiry in Unix microseconds, context, if absent, if version.
_Operation: TypeAlias = tuple[
    str, bytes, bytes, int, float | None, int | None, str | None, bool, int | None
]
# Prefix, start, end, page size, form.
_Range: TypeAlias = tuple[bytes, bytes, bytes, int, Literal["keys", "strings", "typed"]]

def version_of(context: str) -> int | None: ...
def request_id() -> str: ...

@final
class Lease:
    @property
    def fence(self) -> int: ...
    @property
    def remaining(self) -> float: ...
    def _has_ended(self) -> bool: ...

@final
class Feed:
    def __init__(self, options: FeedOptions) -> None: ...

@final
class Mirror:
    def get(self, key: bytes, max_staleness: float) -> TypedVersions | None: ...
    def entries(self, max_staleness: float) -> list[tuple[bytes, TypedVersions]]: ...
    def age(self) -> float: ...
    def close(self) -> None: ...

@final
class Request:
    @staticmethod
    def connect() -> Request: ...
    @staticmethod
    def close() -> Request: ...
    @staticmethod
    def one(target: _Target, operation: _Operation) -> Request: ...
    @staticmethod
    def batch(target: _Target, operations: list[_Operation]) -> Request: ...
    @staticmethod
    def add(
        target: _Target,
        key: bytes,
        amount: int,
        min: int | None,
        max: int | None,
        ttl: float | None,
        once: str | None,
    ) -> Request: ...
    @staticmethod
    def edit(
        target: _Target, key: bytes, changes: Changes, ttl: float | None, once: str | None
    ) -> Request: ...
    @staticmethod
    def acquire(
        target: _Target, key: bytes, ttl: float | None, wait: float | None, label: str | None
    ) -> Request: ...
    @staticmethod
    def release(target: _Target, lease: Lease) -> Request: ...
    @staticmethod
    def feed_page(target: _Target, feed: Feed, number: int, retries: bool) -> Request: ...
    @staticmethod
    def mirror(target: _Target, prefix: bytes, bytes_max: int, max_staleness: float) -> Request: ...
    @staticmethod
    def page(target: _Target, range: _Range, cursor: str | None) -> Request: ...

@final
class Connection:
    def __init__(
        self,
        profile: str | PathLike[str] | None,
        dc: str | None,
        level: str | None,
        timeout: float | None,
        dc_failover: bool,
    ) -> None: ...
    def session(self, token: str | None) -> Connection: ...
    def token(self) -> str | None: ...
    def run(self, request: Request) -> Any: ...

@final
class _Running:
    def cancel(self) -> None: ...

@final
class Completions:
    def fileno(self) -> int: ...
    def submit(self, connection: Connection, request: Request, ticket: int) -> _Running: ...
    def drain(self) -> list[tuple[int, Any]]: ...
