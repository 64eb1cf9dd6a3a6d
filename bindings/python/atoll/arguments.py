"""The types of arguments, and their conversion for the native module."""

from dataclasses import dataclass
from datetime import timedelta
from enum import Enum, StrEnum
from typing import Final
from uuid import UUID

from .errors import InvalidError

type Data = str | bytes | bytearray | memoryview
"""A key or value. A str is encoded as UTF-8."""

type Duration = float | timedelta
"""Seconds, or a timedelta."""

type RequestId = str | UUID
"""The result of request_id(), or another version 7 UUID."""


class Level(StrEnum):
    """Consistency levels. Strings are accepted too, including "LOCAL_QUORUM+1"."""

    ONE = "ONE"
    TWO = "TWO"
    THREE = "THREE"
    LOCAL_ONE = "LOCAL_ONE"
    LOCAL_QUORUM = "LOCAL_QUORUM"
    QUORUM = "QUORUM"
    EACH_QUORUM = "EACH_QUORUM"
    ALL = "ALL"


class Decision(Enum):
    """What the function of try_update() can return instead of a new value."""

    KEEP = "keep"
    DELETE = "delete"


KEEP: Final = Decision.KEEP
DELETE: Final = Decision.DELETE


@dataclass(frozen=True, kw_only=True, repr=False)
class Credentials:
    """The contents of the PEM files that a profile names. repr() does not show them."""

    ca: str | bytes
    certificate: str | bytes
    key: str | bytes
    node_ca: str | bytes | None = None
    revoked: str | bytes | None = None

    def _encoded(self) -> tuple[bytes, bytes, bytes, bytes | None, bytes | None]:
        return (
            _pem("ca", self.ca),
            _pem("certificate", self.certificate),
            _pem("key", self.key),
            _pem("node_ca", self.node_ca) if self.node_ca else None,
            _pem("revoked", self.revoked) if self.revoked else None,
        )


def to_bytes(data: Data) -> bytes:
    if isinstance(data, str):
        return data.encode()
    if isinstance(data, (bytes, bytearray, memoryview)):
        return bytes(data)
    raise TypeError(f"keys and values are str or bytes, not {type(data).__name__}; serialize it")


def to_text(once: RequestId | None) -> str | None:
    return None if once is None else str(once)


def check_range(name: str, number: int | None, least: int, most: int) -> None:
    if number is not None and not least <= number <= most:
        raise InvalidError(f"{name} must be {least} to {most}, not {number}")


def to_seconds(duration: Duration | None) -> float | None:
    return duration.total_seconds() if isinstance(duration, timedelta) else duration


def seconds(duration: Duration) -> float:
    return duration.total_seconds() if isinstance(duration, timedelta) else duration


def _pem(name: str, text: str | bytes) -> bytes:
    if not isinstance(text, (str, bytes)) or b"-----BEGIN " not in to_bytes(text):
        raise InvalidError(f"credentials: {name} is not PEM text; pass the contents of the file")
    return to_bytes(text)
