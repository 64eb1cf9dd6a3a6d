#!/usr/bin/env python3
"""Send the same random transactions to a serial database and to redis-server, and compare them.

An episode is 50 transactions on keys of its own, and depends only on its number. Every reply must
be equal, and so must the value and expiry of the keys afterwards. The database must be empty.
"""

import argparse
import collections
import random
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from random_commands import Command, Generator

EPISODE_LENGTH = 50
EPISODES_IN_FLIGHT = 4
TIMEOUT_SECONDS = 30
START_SECONDS_MAX = 10
REPORTS_MAX = 10
# Atoll appends this to Redis's message.
UNKNOWN_COMMAND_HINT = "(COMMAND LIST shows what Atoll supports)"
# Redis appends this when a command fails in a script, also in one with a single key.
SCRIPT_LINE = ", on @user_script:1."
UNORDERED = {"SMEMBERS", "SINTER", "SUNION", "SDIFF"}
READS = {
    "none": "EXISTS {}",
    "string": "GET {}",
    "list": "LRANGE {} 0 -1",
    "set": "SMEMBERS {}",
    "hash": "HGETALL {}",
    "zset": "ZRANGE {} 0 -1 WITHSCORES",
}
# A reply is its RESP type and its content.
Reply = tuple[str, Any]


class Connection:
    """A client that converts nothing, so that the types of replies are compared too."""

    def __init__(self, url: str, protocol: int) -> None:
        parts = urlsplit(url)
        if parts.scheme == "unix":
            self.socket = socket.socket(socket.AF_UNIX)
            self.socket.connect(parts.path)
            setup = []
        else:
            self.socket = socket.create_connection((parts.hostname, parts.port or 6379))
            setup = [["AUTH", parts.username or "default", parts.password or ""]]
            setup.append(["SELECT", parts.path[1:]])
        self.socket.settimeout(TIMEOUT_SECONDS)
        self.reader = self.socket.makefile("rb")
        for kind, content in self.send([*setup, ["HELLO", str(protocol)]]):
            if kind == "-":
                raise ConnectionError(f"cannot use port {parts.port}: {content}")

    def close(self) -> None:
        self.reader.close()
        self.socket.close()

    def send(self, commands: Sequence[Command]) -> list[Reply]:
        """The replies to a pipeline."""
        lines = []
        for command in commands:
            lines += [f"*{len(command)}", *(f"${len(word)}\r\n{word}" for word in command)]
        self.socket.sendall("".join(f"{line}\r\n" for line in lines).encode("latin-1"))
        return [self._read() for _ in commands]

    def _read(self) -> Reply:
        line = self.reader.readline().decode("latin-1")
        if not line:
            raise ConnectionError("the server has closed the connection")
        kind, rest = line[0], line[1:-2]
        if kind not in "$*~%" or rest == "-1":
            return kind, rest.removesuffix(UNKNOWN_COMMAND_HINT).removesuffix(SCRIPT_LINE)
        if kind != "$":
            return kind, [self._read() for _ in range(int(rest) * (2 if kind == "%" else 1))]
        text = self.reader.read(int(rest) + 2)[:-2].decode("latin-1")
        # A documented difference: PFCOUNT does not cache its result in the header.
        return kind, text[:8] + text[16:] if text.startswith("HYLL") else text


class Difference(Exception):
    """Atoll has answered otherwise than Redis."""


@dataclass
class Pair:
    """A connection to each server, and what the episode has sent so far."""

    name: str
    atoll: Connection
    redis: Connection
    log: list[str]

    def send(self, commands: Sequence[Command]) -> list[Reply]:
        """The replies of both servers to a pipeline."""
        self.log.append(f"{self.name}: " + "; ".join(" ".join(words) for words in commands))
        expected = normalize_all(commands, self.redis.send(commands))
        found = normalize_all(commands, self.atoll.send(commands))
        for command, wanted, got in zip(commands, expected, found, strict=True):
            if wanted != got:
                raise Difference(f"{' '.join(command)}\n  Redis: {wanted}\n  Atoll: {got}")
        return expected

    def compare_keys(self, keys: Sequence[str]) -> None:
        """Reads each key with the command for its type in Redis, which fails for another type."""
        types = self.redis.send([["TYPE", key] for key in keys])
        reads = [
            READS[name].format(key).split() for key, (_, name) in zip(keys, types, strict=True)
        ]
        self.send(reads + [["PEXPIRETIME", key] for key in keys])


def normalize(command: Command, reply: Reply) -> Reply:
    """Sorts a reply whose order Redis leaves open."""
    kind, content = reply
    if isinstance(content, list) and command[0] in UNORDERED:
        return kind, sorted(content)
    if isinstance(content, list) and command[0] == "HGETALL":
        return kind, sorted(zip(content[::2], content[1::2], strict=True))
    return reply


def normalize_all(commands: Sequence[Command], replies: list[Reply]) -> list[Reply]:
    """Normalizes the replies to a pipeline, and those inside that of EXEC."""
    queued, normalized = [], []
    for command, (kind, content) in zip(commands, replies, strict=True):
        if content == "QUEUED":
            queued.append(command)
        elif command == ["EXEC"] and isinstance(content, list) and len(content) == len(queued):
            content = list(map(normalize, queued, content, strict=True))
        normalized.append(normalize(command, (kind, content)))
    return normalized


def transact(generator: Generator, main: Pair, other: Pair) -> str:
    """Runs one transaction, and returns its kind and outcome."""
    draw = generator.random.random()
    if draw < 0.3:
        command = generator.across() if draw < 0.18 else generator.script()
        [(kind, _)] = main.send([command])
        return ("command" if draw < 0.18 else "script") + (", error" if kind == "-" else "")
    name = "MULTI"
    if draw < 0.6:
        name = "WATCH"
        main.send(generator.watch())
        other.send(generator.interference())
    kind, content = main.send(generator.multi())[-1]
    if kind in "-+":
        return f"{name}, discarded"
    if not isinstance(content, list):
        return f"{name}, aborted"
    return name + (", error inside" if any(kind == "-" for kind, _ in content) else "")


def run_episode(urls: Sequence[str], redis: str, number: int) -> tuple[list[str], str | None]:
    """The outcomes of an episode's transactions, and the difference that has ended it."""
    generator = Generator(random.Random(number), f"e{number}:")
    outcomes: list[str] = []
    log: list[str] = []
    with ExitStack() as stack:

        def connect(name: str, gateway: int) -> Pair:
            ours, theirs = (
                stack.enter_context(closing(Connection(url, protocol=2 + number % 2)))
                for url in (urls[gateway % len(urls)], redis)
            )
            return Pair(name, ours, theirs, log)

        main, other = connect("main", number), connect("other", number + 1)
        try:
            main.send(generator.fill())
            for _ in range(EPISODE_LENGTH):
                log.clear()
                generator.used.clear()
                outcomes.append(transact(generator, main, other))
                other.compare_keys(sorted(generator.used))
            main.compare_keys(generator.keys)
        except (Difference, OSError) as difference:
            return outcomes, "\n  ".join([f"episode {number}: {difference}", *log])
    return outcomes, None


def all_keys(url: str) -> set[str]:
    """The keys that a scan finds. It must not show the hidden keys of transactions."""
    keys: set[str] = set()
    cursor = None
    with closing(Connection(url, protocol=2)) as connection:
        while cursor != "0":
            [(_, [(_, cursor), (_, page)])] = connection.send(
                [["SCAN", cursor or "0", "COUNT", "1000"]]
            )
            keys.update(key for _, key in page)
    return keys


@contextmanager
def redis_server() -> Iterator[str]:
    """Runs an empty redis-server, and yields its URL."""
    with tempfile.TemporaryDirectory() as home:
        path = Path(home, "socket")
        command = ["redis-server", "--port", "0", "--unixsocket", str(path), "--save", ""]
        with subprocess.Popen(command, cwd=home, stdout=subprocess.DEVNULL) as server:
            try:
                deadline = time.monotonic() + START_SECONDS_MAX
                while not path.exists() and time.monotonic() < deadline:
                    time.sleep(0.05)
                yield f"unix://{path}"
            finally:
                server.terminate()


def main() -> None:
    """Run the episodes, and count their transactions by outcome."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("urls", nargs="+", help="gateways of one serial database")
    parser.add_argument("--transactions", type=int, default=10_000)
    parser.add_argument("--episode", type=int, default=0, help="the number of the first episode")
    arguments = parser.parse_args()
    if all_keys(arguments.urls[0]):
        sys.exit("the database is not empty; use a new one")
    count = -(-arguments.transactions // EPISODE_LENGTH)
    counts: collections.Counter[str] = collections.Counter()
    differences = []
    with redis_server() as redis, ThreadPoolExecutor(EPISODES_IN_FLIGHT) as pool:
        numbers = range(arguments.episode, arguments.episode + count)
        for outcomes, difference in pool.map(partial(run_episode, arguments.urls, redis), numbers):
            counts.update(outcomes)
            if difference:
                differences.append(difference)
                if len(differences) <= REPORTS_MAX:
                    print(difference, flush=True)
        if not differences and (keys := all_keys(arguments.urls[0]) ^ all_keys(redis)):
            sys.exit(f"only one server lists these keys: {sorted(keys)[:REPORTS_MAX]}")
    for outcome, times in sorted(counts.items()):
        print(f"{times:5} {outcome}")
    print(f"{counts.total()} transactions; {len(differences)} of {count} episodes differ")
    sys.exit(bool(differences))


if __name__ == "__main__":
    main()
