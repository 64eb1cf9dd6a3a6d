"""Client for Atoll, a geo-replicated key-value store.

Start with connect(), or with connect_async() for asyncio.
"""

from ._base import Session
from ._native import VERSION, Lease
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
    DeadlineError,
    DeniedError,
    InternalError,
    InvalidError,
    LeaseLostError,
    OverloadedError,
    SessionBehindError,
    SiblingsError,
    StorageError,
    UnavailableError,
    UnknownOutcomeError,
    UnreachableError,
    WrongTypeError,
)
from .operations import Delete, Get, GetTyped, Operation, Put, Set, Touch
from .results import Item, TypedItem, TypedValue, TypedVersions, Value, Versions, Written

__version__ = VERSION

__all__ = [
    "AsyncClient",
    "AsyncKeyspace",
    "AtollError",
    "AuthError",
    "BatchError",
    "Client",
    "ClosedError",
    "ConditionFailedError",
    "ConflictError",
    "DeadlineError",
    "Delete",
    "DeniedError",
    "Get",
    "GetTyped",
    "InternalError",
    "InvalidError",
    "Item",
    "Keyspace",
    "Lease",
    "LeaseLostError",
    "Level",
    "Operation",
    "OverloadedError",
    "Put",
    "Session",
    "SessionBehindError",
    "Set",
    "SiblingsError",
    "StorageError",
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
]
