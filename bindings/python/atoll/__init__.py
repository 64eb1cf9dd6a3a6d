"""Client for Atoll, a geo-replicated key-value store.

Start with connect(), or with connect_async() for asyncio.
"""

from ._base import Session
from ._native import VERSION, Lease, request_id
from .aio import AsyncClient, AsyncKeyspace, connect_async
from .arguments import Level
from .blocking import Client, Keyspace, connect
from .errors import (
    AtollError,
    AuthError,
    BatchError,
    ClosedError,
    ConditionFailedError,
    ConflictError,
    CursorExpiredError,
    DeadlineError,
    DeniedError,
    InternalError,
    InvalidError,
    LeaseLostError,
    OverloadedError,
    QuotaExceededError,
    RequestExpiredError,
    SessionBehindError,
    SiblingsError,
    StaleContextError,
    StaleError,
    StorageError,
    TooManyTalliesError,
    UnavailableError,
    UnknownOutcomeError,
    UnreachableError,
    WrongTypeError,
)
from .feeds import AsyncFeed, Feed
from .mirrors import Mirror
from .operations import Delete, Get, GetTyped, Operation, Put, Set, Touch
from .results import (
    FeedPage,
    Item,
    KeyState,
    Mark,
    TypedItem,
    TypedValue,
    TypedVersions,
    Value,
    Versions,
    Written,
)

__version__ = VERSION

__all__ = [
    "AsyncClient",
    "AsyncFeed",
    "AsyncKeyspace",
    "AtollError",
    "AuthError",
    "BatchError",
    "Client",
    "ClosedError",
    "ConditionFailedError",
    "ConflictError",
    "CursorExpiredError",
    "DeadlineError",
    "Delete",
    "DeniedError",
    "Feed",
    "FeedPage",
    "Get",
    "GetTyped",
    "InternalError",
    "InvalidError",
    "Item",
    "KeyState",
    "Keyspace",
    "Lease",
    "LeaseLostError",
    "Level",
    "Mark",
    "Mirror",
    "Operation",
    "OverloadedError",
    "Put",
    "QuotaExceededError",
    "RequestExpiredError",
    "Session",
    "SessionBehindError",
    "Set",
    "SiblingsError",
    "StaleContextError",
    "StaleError",
    "StorageError",
    "TooManyTalliesError",
    "Touch",
    "TypedItem",
    "TypedValue",
    "TypedVersions",
    "UnavailableError",
    "UnknownOutcomeError",
    "UnreachableError",
    "Value",
    "Versions",
    "Written",
    "WrongTypeError",
    "connect",
    "connect_async",
    "request_id",
]
