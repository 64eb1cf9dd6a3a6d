"""A client of the HTTP API for the Python benchmarks and tests. It never retries."""

import json
from collections.abc import Iterator, Sequence
from http.client import HTTPConnection, HTTPException
from itertools import cycle
from typing import Any
from urllib.parse import urlencode, urlsplit

from clusters import Failure

DEADLINE_SECONDS = 30
# A query that returns this many empty pages in a row does not advance.
EMPTY_PAGES_MAX = 1000


class Unavailable(Failure):
    """The connection failed, or the status was 503 or 504. A write may have been applied."""


class Gateways:
    """Sends each request to the next of `urls`. It is for one thread."""

    def __init__(self, urls: Sequence[str], password: str, seconds: int = DEADLINE_SECONDS) -> None:
        self.connections = [HTTPConnection(urlsplit(url).netloc, timeout=60) for url in urls]
        self.headers = {"Authorization": f"Bearer {password}", "Atoll-Timeout": f"{seconds}s"}
        self.requests = 0
        self._turns = cycle(self.connections)

    def send(self, method: str, path: str, body: str = "", **parameters: object) -> Any:
        """The JSON response, if any, from a path below `/v1/keyspaces`."""
        query = {name: value for name, value in parameters.items() if value is not None}
        target = f"/v1/keyspaces/{path}?{urlencode(query)}"
        connection = next(self._turns)
        self.requests += 1
        try:
            connection.request(method, target, body.encode(), self.headers)
            response = connection.getresponse()
            text = response.read().decode()
        except (OSError, HTTPException) as error:
            connection.close()
            raise Unavailable(f"{method} {target}: {error!r}") from error
        if response.status >= 300:
            kind = Unavailable if response.status in (503, 504) else Failure
            raise kind(f"{method} {target} {body[:300]}: {response.status} {text}")
        return json.loads(text) if text else None

    def query(
        self, keyspace: str, index: str, body: str, limit: int, **parameters: object
    ) -> Iterator[Any]:
        """The items of a query. Pages of `limit` items are read as they are needed."""
        cursor, empty = None, 0
        while empty < EMPTY_PAGES_MAX:
            path = f"{keyspace}/query/{index}"
            page = self.send("POST", path, body, limit=limit, cursor=cursor, **parameters)
            if len(page["items"]) > limit:
                raise Failure(f"{path} {body}: {len(page['items'])} items in a page of {limit}")
            yield from page["items"]
            if (cursor := page["cursor"]) is None:
                return
            empty = 0 if page["items"] else empty + 1
        raise Failure(f"{keyspace}/query/{index} {body}: {empty} empty pages in a row")

    def close(self) -> None:
        for connection in self.connections:
            connection.close()
