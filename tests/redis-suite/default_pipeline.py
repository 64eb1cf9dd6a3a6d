#!/usr/bin/env python3
"""Use redis-py's default pipeline, which is a MULTI, on several keys of a serial database.

Threads move money with it, with and without WATCH, while the main thread checks the total.
"""

import argparse
import random
import sys
import uuid
from concurrent.futures import ThreadPoolExecutor

import redis

BALANCE = 100
THREADS = 4
TRANSFERS = 25


def expect(what: str, found: object, expected: object) -> None:
    """Ends the program unless the two are equal."""
    if found != expected:
        sys.exit(f"{what}: found {found!r}, expected {expected!r}")


def sign_up(client: redis.Redis, prefix: str) -> None:
    """Writes keys of three types at once."""
    pipeline = client.pipeline()
    pipeline.hset(f"{prefix}user", mapping={"name": "Ada"}).expire(f"{prefix}user", 600)
    pipeline.sadd(f"{prefix}users", "ada").incr(f"{prefix}count").hgetall(f"{prefix}user")
    expect("sign-up", pipeline.execute(), [1, True, 1, 1, {b"name": b"Ada"}])


def move_money(client: redis.Redis, accounts: list[str], log: str, seed: int) -> None:
    """Makes transfers. Every second one computes the new balances itself, under WATCH."""
    chance = random.Random(seed)
    for number in range(TRANSFERS):
        source, target = chance.sample(accounts, 2)
        if number % 2:
            client.pipeline().decrby(source, 3).incrby(target, 3).rpush(log, source).execute()
            continue

        def move(pipeline: redis.client.Pipeline, keys: tuple[str, str] = (source, target)) -> None:
            paying, paid = (int(pipeline.get(key)) for key in keys)
            pipeline.multi()
            pipeline.set(keys[0], paying - 5).set(keys[1], paid + 5).rpush(log, keys[0])

        client.transaction(move, source, target)


def check_total(client: redis.Redis, accounts: list[str]) -> None:
    """Reads all accounts at once."""
    pipeline = client.pipeline()
    for account in accounts:
        pipeline.get(account)
    expect("total", sum(map(int, pipeline.execute())), BALANCE * len(accounts))


def main() -> None:
    """Run the transfers through all gateways."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("urls", nargs="+", help="gateways of one serial database")
    clients = [redis.Redis.from_url(url) for url in parser.parse_args().urls]
    prefix = f"{uuid.uuid4()}:"
    accounts, log = [f"{prefix}account{number}" for number in range(5)], f"{prefix}log"
    sign_up(clients[0], prefix)
    clients[0].mset(dict.fromkeys(accounts, BALANCE))
    with ThreadPoolExecutor(THREADS) as pool:
        movers = [
            pool.submit(move_money, clients[number % len(clients)], accounts, log, number)
            for number in range(THREADS)
        ]
        while not all(mover.done() for mover in movers):
            check_total(clients[-1], accounts)
    for mover in movers:
        mover.result()
    check_total(clients[0], accounts)
    expect("logged transfers", clients[0].llen(log), THREADS * TRANSFERS)
    print(f"redis-py {redis.__version__}: {THREADS * TRANSFERS} transfers have kept the total")


if __name__ == "__main__":
    main()
