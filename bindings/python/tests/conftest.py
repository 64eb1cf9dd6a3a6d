"""Fixtures that run one test with the blocking and with the asyncio client."""

import asyncio
import inspect
import uuid
from collections.abc import AsyncIterator, Iterator
from typing import Any

import atoll
import pytest


class Blocking:
    """Gives an asyncio client or handle the blocking interface."""

    def __init__(self, inner: Any) -> None:
        self.inner = inner

    def __getattr__(self, name: str) -> Any:
        async def collect(items: AsyncIterator[Any]) -> list[Any]:
            return [item async for item in items]

        def call(*arguments: Any, **options: Any) -> Any:
            result = getattr(self.inner, name)(*arguments, **options)
            if isinstance(result, AsyncIterator):
                result = collect(result)
            return asyncio.run(result) if inspect.iscoroutine(result) else Blocking(result)

        return call


@pytest.fixture(scope="session", params=["blocking", "asyncio"])
def either(request: pytest.FixtureRequest) -> Iterator[atoll.Client]:
    is_blocking = request.param == "blocking"
    client = atoll.Client(timeout=30) if is_blocking else Blocking(atoll.AsyncClient(timeout=30))
    yield client
    client.close()


@pytest.fixture(scope="session")
def rival() -> Iterator[atoll.Client]:
    """Another writer, whose writes every later request sees."""
    with atoll.Client(timeout=30, level="ALL") as client:
        yield client


@pytest.fixture
def key() -> bytes:
    return uuid.uuid4().hex.encode()
