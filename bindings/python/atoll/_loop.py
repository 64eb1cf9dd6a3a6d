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
        self.waiting: dict[int, asyncio.Future[None]] = {}
        # Not in the futures: the traceback of a cancelled task would keep a lease alive there.
        self.results: dict[int, Any] = {}
        self.tickets = itertools.count()
        loop.add_reader(self.completions.fileno(), self.deliver)

    def deliver(self) -> None:
        for ticket, result in self.completions.drain():
            future = self.waiting.get(ticket)
            if future is not None and not future.done():
                self.results[ticket] = result
                future.set_result(None)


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
        await future
        result = dispatcher.results[ticket]
    except asyncio.CancelledError:
        running.cancel()
        # Drops a result that is already queued, even if the loop never runs again.
        dispatcher.deliver()
        raise
    finally:
        del dispatcher.waiting[ticket]
        dispatcher.results.pop(ticket, None)
    if isinstance(result, BaseException):
        raise result
    return result
