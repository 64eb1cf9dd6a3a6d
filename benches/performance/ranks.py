"""The latency of a light client's GETs, while another client asks for many ranks."""

import time
from concurrent.futures import ThreadPoolExecutor
from statistics import quantiles

from harness import figure, run
from lone_requests import LoneRedis
from store_caches import RedisClient

INTERVAL_SECONDS = 0.002


def fill(board: RedisClient, players: int) -> None:
    """Writes one sorted set."""
    scores = " ".join(f"{n * 7919 % 100_003} player{n}" for n in range(players))
    words = f"ZADD board {scores}".split()
    _pipe(board, f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words))


def queries(players: int, *, is_atomic: bool) -> str:
    """A pipeline that asks for the rank of every player."""
    lines = "".join(f"ZREVRANK board player{n}\r\n" for n in range(players))
    return f"MULTI\r\n{lines}EXEC\r\n" if is_atomic else lines


def p99_beside(light: LoneRedis, board: RedisClient, commands: str) -> float:
    """In ms. A GET counts from the time at which it was due, so a stall delays many."""
    with ThreadPoolExecutor() as pool:
        heavy, due = pool.submit(_pipe, board, commands), time.monotonic()
        latencies: list[float] = []
        while not heavy.done() or due < time.monotonic() or not latencies[1:]:
            time.sleep(max(0, due - time.monotonic()))
            light.latency("GET", 1, 1)
            latencies.append((time.monotonic() - due) * 1000)
            due += INTERVAL_SECONDS
        heavy.result()
    return quantiles(latencies, n=100, method="inclusive")[-1]


def _pipe(client: RedisClient, commands: str) -> None:
    output = run("redis-cli", *client.connection, "--pipe", stdin=commands)
    if figure("errors", output):
        raise SystemExit(f"a command failed:\n{output}")
