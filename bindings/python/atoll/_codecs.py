"""How values become bytes, and how siblings become one value."""

import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Literal

from .arguments import Data, to_bytes
from .errors import DecodeError, InvalidError
from .results import Page, TypedItem, Versions

type SiblingRule[T] = Literal["raise", "newest"] | Callable[[list[T]], T]
"""What a read does with concurrent values. A function receives two or more, oldest first."""


@dataclass(frozen=True)
class Codec[T]:
    """Converts values, for example Codec(User.model_dump_json, User.model_validate_json)."""

    encode: Callable[[T], Data]
    decode: Callable[[bytes], T]


def _to_json(value: object) -> str:
    # Other languages cannot parse NaN.
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False, allow_nan=False)


JSON: Codec[Any] = Codec(_to_json, json.loads)
TEXT: Codec[str] = Codec(str.encode, bytes.decode)
BYTES: Codec[bytes] = Codec(to_bytes, bytes)


class Format[T]:
    """The codec and the sibling rule of a handle."""

    def __init__(self, codec: Codec[T], siblings: SiblingRule[T]) -> None:
        if not isinstance(codec, Codec):
            raise TypeError(f"pass atoll.JSON or another atoll.Codec, not {type(codec).__name__}")
        if not callable(siblings) and siblings not in ("raise", "newest"):
            raise InvalidError(
                f'siblings must be "raise", "newest" or a function, not {siblings!r}'
            )
        self._codec = codec
        self._siblings = siblings

    def encode(self, value: T) -> bytes:
        return to_bytes(self._codec.encode(value))

    def decode(self, key: Data, data: bytes) -> T:
        try:
            return self._codec.decode(data)
        except Exception as error:
            raise DecodeError(
                f"a value of {key!r} cannot be decoded: {error}; "
                "read it without the codec, or replace it with set()"
            ) from error

    def combine(self, key: Data, values: list[bytes]) -> T:
        """Merge one or more values, oldest first. Without a function, the newest counts."""
        if len(values) > 1 and callable(self._siblings):
            return self._siblings([self.decode(key, data) for data in values])
        return self.decode(key, values[-1])

    def value(self, key: Data, found: Versions) -> T | None:
        return self.pair(to_bytes(key), found)[1] if found else None

    def pair(self, key: bytes, found: Versions) -> tuple[bytes, T]:
        if self._siblings == "raise":
            found.single()
        return key, self.combine(key, found._oldest_first())

    def page(self, page: Page[TypedItem]) -> Page[tuple[bytes, T]]:
        return Page([self.pair(key, found._strings()) for key, found in page.items], page.cursor)


# Reads bytes, and writes any Data.
RAW: Format[Any] = Format(BYTES, "raise")
