"""Times one request or pipeline at a time, and delays the link to a Redis replica.

redis-benchmark cannot do the first: it times only the first reply of a pipeline.
"""

import json
import socket
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from queue import Queue
from statistics import median
from threading import Thread
from urllib.parse import urlsplit

from harness import START_SECONDS_MAX, VALUE_BYTES

VALUE = "x" * VALUE_BYTES
READ_BYTES = 1 << 16
# Reads in flight in one direction of a relay, which makes at most 64 MiB.
RELAYED_READS_MAX = 1024


class LoneRedis:
    """One connection, with the keys of redis-benchmark. An error or a miss ends the program."""

    def __init__(self, stack: ExitStack, url: str) -> None:
        parts = urlsplit(url)
        address = (parts.hostname, parts.port or 0)
        self.socket = stack.enter_context(socket.create_connection(address, START_SECONDS_MAX))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.replies = stack.enter_context(self.socket.makefile("rb"))
        if parts.password:
            self._send([f"AUTH {parts.username} {parts.password}", f"SELECT {parts.path[1:]}"])

    def fill(self, keys: int) -> None:
        """Writes the first keys, and lets them reach all regions."""
        self._send([f"SET key:{n:012} {VALUE}" for n in range(keys)])
        time.sleep(1)

    def latency(self, command: str, keys: int, repeats: int) -> float:
        """The median ms of a pipeline with `command` for each of the first keys."""
        lines = {
            "GET": ["GET key:{:012}"],
            "SET": [f"SET other:{{}} {VALUE}"],
            "INCR": ["INCR counter:{}"],
            "WAIT": [f"SET other:{{}} {VALUE}", "WAIT 1 0"],
        }[command]
        return self.median_ms([line.format(n) for n in range(keys) for line in lines], repeats)

    def median_ms(self, lines: list[str], repeats: int) -> float:
        """The median ms of a pipeline of these commands."""
        encoded = _encode(lines)
        return _median_ms(lambda: self._exchange(lines, encoded), repeats)

    def _send(self, lines: list[str]) -> None:
        self._exchange(lines, _encode(lines))

    def _exchange(self, lines: list[str], encoded: bytes) -> None:
        self.socket.sendall(encoded)
        for line in lines:
            reply = self.replies.readline()
            if not reply or reply.startswith((b"-", b"$-1")):
                raise SystemExit(f"{line.split()[0]} failed: {reply!r}")
            if reply.startswith(b"$"):
                self.replies.read(int(reply[1:]) + 2)


class LoneHttp:
    """One connection to an HTTP gateway, and one keyspace."""

    def __init__(self, stack: ExitStack, url: str, keyspace: str) -> None:
        parts = urlsplit(url)
        connection = HTTPConnection(parts.hostname or "", parts.port, START_SECONDS_MAX)
        self.connection = stack.enter_context(closing(connection))
        self.headers = {"Authorization": f"Bearer {parts.password}"}
        self.path = f"/v1/keyspaces/{keyspace}"

    def latency(self, method: str, repeats: int) -> float:
        """The median ms of a PUT of one key, or of a GET after one."""
        body = VALUE.encode() if method == "PUT" else None
        return _median_ms(lambda: self._send(method, "keys/http?timeout=10s", body), repeats)

    def atomic_ms(self, operations: Sequence[Mapping[str, object]]) -> float:
        """The ms of one atomic batch, which must commit."""
        body = json.dumps({"atomic": True, "operations": operations}).encode()
        kind = {"Content-Type": "application/json"}
        return _median_ms(lambda: self._send("POST", "batch", body, **kind), 1)

    def _send(self, method: str, path: str, body: bytes | None, **headers: str) -> None:
        self.connection.request(method, f"{self.path}/{path}", body, self.headers | headers)
        response = self.connection.getresponse()
        text = response.read()
        if response.status not in (200, 204):
            raise SystemExit(f"{method} failed: {response.status} {text[:400]!r}")


def delaying_relay(stack: ExitStack, port: int, seconds: float) -> int:
    """Returns a port that leads to `port`, with this delay in each direction."""
    listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))

    def accept() -> None:
        with suppress(OSError):
            while True:
                near, _ = listener.accept()
                far = socket.create_connection(("127.0.0.1", port))
                for source, sink in ((near, far), (far, near)):
                    sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    Thread(target=_relay, args=(source, sink, seconds), daemon=True).start()

    Thread(target=accept, daemon=True).start()
    return int(listener.getsockname()[1])


def _relay(source: socket.socket, sink: socket.socket, seconds: float) -> None:
    in_flight: Queue[tuple[float, bytes]] = Queue(RELAYED_READS_MAX)

    def deliver() -> None:
        with suppress(OSError):
            while (read := in_flight.get())[1]:
                time.sleep(max(0, read[0] - time.monotonic()))
                sink.sendall(read[1])
            sink.shutdown(socket.SHUT_WR)

    Thread(target=deliver, daemon=True).start()
    with suppress(OSError):
        while data := source.recv(READ_BYTES):
            in_flight.put((time.monotonic() + seconds, data))
    in_flight.put((0, b""))


def _encode(lines: list[str]) -> bytes:
    """As arrays, because an inline command has at most 64 KiB."""
    arrays = (
        f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)
        for words in map(str.split, lines)
    )
    return "".join(arrays).encode()


def _median_ms(send: Callable[[], None], repeats: int) -> float:
    def timed() -> float:
        began = time.monotonic()
        send()
        return (time.monotonic() - began) * 1000

    return median(timed() for _ in range(repeats))
