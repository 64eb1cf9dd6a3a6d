"""Gets from asyncio: Atoll at ONE against redis.asyncio. Run by `wire run clients`."""

import asyncio
import importlib
import socket
import statistics
import sys
import time
from collections.abc import Awaitable, Callable

import atoll

Get = Callable[[str], Awaitable[bytes | None]]


async def rate(gets: list[Get], keys: list[str], seconds: int) -> float:
    """Requests per second, with one in flight for each of the functions."""
    start = time.monotonic()

    async def loop(offset: int, get: Get) -> int:
        count = 0
        while time.monotonic() < start + seconds:
            if not await get(keys[(offset + count * len(gets)) % len(keys)]):
                sys.exit("a key is missing")
            count += 1
        return count

    counts = await asyncio.gather(*(loop(offset, get) for offset, get in enumerate(gets)))
    return sum(counts) / (time.monotonic() - start)


async def main(profile: str, in_flight: int, key_count: int, rounds: int, seconds: int) -> None:
    # Imported by name, so that type checking does not need the package.
    redis = importlib.import_module("redis.asyncio")
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    options = ["--bind", "127.0.0.1", "--port", str(port), "--save", ""]
    server = await asyncio.create_subprocess_exec(
        "redis-server", *options, stdout=asyncio.subprocess.PIPE
    )
    try:
        assert server.stdout is not None
        await server.stdout.readuntil(b"Ready to accept")
        keyspace = atoll.AsyncClient(profile).keyspace(level="ONE")
        keys = [f"user{number:012}" for number in range(key_count)]
        # A connection for each task, without timeouts, spares redis-py its pool and timers.
        rivals = [
            redis.Redis(
                host="127.0.0.1", port=port, single_connection_client=True, socket_timeout=None
            )
            for _ in range(in_flight)
        ]
        await rivals[0].mset(dict(zip(keys, await keyspace.get_many(keys), strict=True)))
        ours, theirs = [], []
        for _ in range(rounds):
            ours.append(await rate([keyspace.get] * in_flight, keys, seconds))
            theirs.append(await rate([rival.get for rival in rivals], keys, seconds))
        await asyncio.gather(*(rival.aclose() for rival in rivals))
    finally:
        server.terminate()
        await server.wait()
    our, their = statistics.median(ours), statistics.median(theirs)
    print(f"asyncio: Atoll {our:.0f}/s, Redis {their:.0f}/s, ratio {our / their:.2f}")


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], *map(int, sys.argv[2:])))
