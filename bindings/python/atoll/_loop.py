"""Delivers the results of native requests to asyncio event loops."""

import asyncio
import itertools
import weakref
from typing import Any

from ._native import Completions, Connection, Request


class _Dispatcher:
    """The requests in flight on one event loop, which owns this object through its reader."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self.completions = Completions()
        self.waiting: dict[int, asyncio.Future[Any]] = {}
        self.tickets = itertools.count()
        loop.add_reader(self.completions.fileno(), self.deliver)

    def deliver(self) -> None:
        for ticket, result in self.completions.drain():
            future = self.waiting.get(ticket)
            if future is not None and not future.done():
                future.set_result(result)


_dispatchers: weakref.WeakValueDictionary[int, _Dispatcher] = weakref.WeakValueDictionary()


async def run(connection: Connection, request: Request) -> Any:
    loop = asyncio.get_running_loop()
    dispatcher = _dispatchers.get(id(loop))
    if dispatcher is None:
        dispatcher = _dispatchers[id(loop)] = _Dispatcher(loop)
    ticket = next(dispatcher.tickets)
    running = dispatcher.completions.submit(connection, request, ticket)
    future = dispatcher.waiting[ticket] = loop.create_future()
    try:
        result = await future
    except asyncio.CancelledError:
        running.cancel()
        raise
    finally:
        del dispatcher.waiting[ticket]
    if isinstance(result, BaseException):
        raise result
    return result
