"""The turns of the `serial` benchmark in three equally distant regions."""

import json
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from typing import Any

from clusters import REGIONS, three_regions
from databases import database, http_url
from harness import run
from lone_requests import LoneHttp, LoneRedis
from serial_figures import Bound, Figure, Readings, failures, not_longer
from store_atoll import EXIT_MISSED, Atoll
from transfers import HOT, KEYS, RTT_MS, failed, percentile

VALUE_BYTES = 100
# About six round trips: up to four for a transaction with its unlocks, and two to spare.
WARM_INTERVAL_SECONDS = 0.5
# Enough for a lone caller to warm its keys, and for contended keys to reach their common driver.
WARMUP_SECONDS = 1
PIPELINE = 100
# Of each kind in a turn.
ORDERS = 5
HOT_CALLERS = 30
BUYERS = 9
GETS_PER_SECOND = 30
# Of `shares`.
ACCOUNTS = 1000
REQUESTS_PER_SECOND = 300
TRANSFER_PERCENTS = (1, 10, 50)
COLD = "--keys 100M --closed 2"
WARM = f"--rate {1 / WARM_INTERVAL_SECONDS:.0f}"
# Otherwise the loadgen of 0.1.4 reads each key before its first write through the SDK.
BLIND = "--blind"
EVERYWHERE = f"--client-dc {','.join(REGIONS)}"


class Regions(Atoll):
    """One node in each region, and a serial keyspace with a default Redis database."""

    def __init__(self, stack: ExitStack, build: Path, seconds: float) -> None:
        super().__init__(stack, build, three_regions(RTT_MS), "--wan")
        self.seconds = seconds
        self.redis_url = database(self, "serial").connection[1]
        self.http = f"--target {http_url(self)}"

    def latency(self) -> Readings:
        """Uncontended requests from one region. They mostly wait, so they run side by side."""
        warm, cold = f"{WARM} --client-dc eu", f"{COLD} --client-dc eu"
        loads = {
            _trips("transaction of two cold keys", 2.5): f"--mix transfer=1 {cold}",
            _trips("transaction of two warm keys", 2.5): f"--mix transfer=1 --keys 2 {warm}",
            _trips("write of a cold key", 2.4): f"--mix put=1 {BLIND} {cold}",
            not_longer("write of a warm key, round trips"): f"--mix put=1 {BLIND} --keys 1 {warm}",
            not_longer("get, round trips"): f"--mix get=1 --keys 1 {warm}",
            not_longer("HTTP transaction of two cold keys, round trips"): (
                f"--mix transfer=1 {COLD} {self.http}"
            ),
            not_longer("HTTP transaction of two warm keys, round trips"): (
                f"--mix transfer=1 --keys 2 {WARM} {self.http}"
            ),
        }
        prefix = self._new_prefix()
        own = (f"{load} --key-prefix {prefix}{n}:" for n, load in enumerate(loads.values()))
        reports = self._together(self.seconds / 2, *own)
        return {
            figure: percentile(report, 50) / RTT_MS
            for figure, report in zip(loads, reports, strict=True)
        }

    def prepare_order(self) -> Callable[[], Readings]:
        """Creates a keyspace in eu. A turn places orders there that take global stock."""
        self.atoll("keyspace", "create", "orders", "--kind", "serial", "--residency", "eu")
        self.wait_healthy()

        def turn() -> Readings:
            prefix, readings = self._new_prefix(), {}
            products = [f"{prefix}{n}" for n in range(ORDERS)]
            for product in products:
                self.atoll("add", "-k", "serial", product, "10", "--dc", "us", "--deadline", "10s")
            with ExitStack() as stack:
                http = LoneHttp(stack, http_url(self), "orders")
                for state in ("last written in us", "warm"):
                    times = []
                    for product in products:
                        time.sleep(WARM_INTERVAL_SECONDS)
                        order = {"op": "set", "key": f"{product} {state}", "value": "1"}
                        take = {"op": "add", "keyspace": "serial", "key": product, "by": -1}
                        times += [http.atomic_ms([order | {"if_absent": True}, take | {"min": 0}])]
                    figure = _trips(f"EU order whose global stock is {state}", 3.5)
                    readings[figure] = median(times) / RTT_MS
            return readings

        return turn

    def pipelines(self) -> Readings:
        """The same pipeline of SETs twice."""
        prefix, readings = self._new_prefix(), {}
        lines = [f"SET {prefix}{n} {'x' * VALUE_BYTES}" for n in range(PIPELINE)]
        with ExitStack() as stack:
            redis = LoneRedis(stack, self.redis_url)
            for state, limit in (("new", 2.6), ("warm", 1.6)):
                figure = _trips(f"ordered pipeline that writes {PIPELINE} {state} keys", limit)
                readings[figure] = redis.median_ms(lines, 1) / RTT_MS
                time.sleep(WARM_INTERVAL_SECONDS)
        return readings

    def gets_beside_buyer(self) -> Readings:
        """One caller in eu keeps buying a product, whose stock all regions read."""
        prefix = self._new_prefix()
        buyer = f"--mix transfer=1 {HOT} --closed 1 --client-dc eu --key-prefix {prefix}"
        stock = f"{_accounts(prefix)} --keys {KEYS} --dist hotspot:{1 / KEYS:f}:1"
        reader = f"--mix get=1 {stock} --rate {GETS_PER_SECOND} --arrivals poisson {EVERYWHERE}"
        orders, gets = self._together(self.seconds, buyer, reader)
        if 2 * sum(series["facts"]["missing"] for series in gets["series"]) > _succeeded(gets):
            raise SystemExit("most gets did not find the buyer's product")
        return {
            _trips("get beside a buyer, p90", 3.5): percentile(gets, 90) / RTT_MS,
            failures("gets beside a buyer"): _percent_failed(gets),
            Figure("that buyer's orders per second"): self._per_second(orders),
        }

    def shares(self) -> Readings:
        """All regions transfer between the same accounts and read them, so guesses can be wrong."""
        readings: Readings = {}
        for percent in TRANSFER_PERCENTS:
            prefix, rate = self._new_prefix(), REQUESTS_PER_SECOND * percent // 100
            common = f"--keys {ACCOUNTS} --dist uniform {EVERYWHERE}"
            transfers, gets = self._together(
                self.seconds,
                f"--mix transfer=1 {common} --rate {rate} --key-prefix {prefix}",
                f"--mix get=1 {common} --rate {REQUESTS_PER_SECOND - rate} {_accounts(prefix)}",
            )
            what = f"{percent}% transfers"
            readings |= {
                Figure(f"{what}: their p50, round trips"): percentile(transfers, 50) / RTT_MS,
                Figure(f"{what}: their p90, round trips"): percentile(transfers, 90) / RTT_MS,
                Figure(f"{what}: p90 of gets, round trips"): percentile(gets, 90) / RTT_MS,
                failures(what): max(_percent_failed(transfers), _percent_failed(gets)),
            }
        return readings

    def hot_key(self) -> Readings:
        report = self._buy(HOT_CALLERS)
        what = f"{HOT_CALLERS} callers on a hot key"
        commits = Figure(f"{what}: commits per round trip", Bound.AT_LEAST, 6)
        return {
            commits: self._per_second(report) * RTT_MS / 1000,
            failures(what): _percent_failed(report),
        }

    def buyers(self) -> Readings:
        report = self._buy(BUYERS)
        what = f"{BUYERS} buyers of one product"
        return {
            Figure(f"{what}: orders per second"): self._per_second(report),
            failures(what): _percent_failed(report),
        }

    def _buy(self, callers: int) -> Any:
        """Transactions from all regions, each with the same key and a cold one."""
        load = f"--mix transfer=1 {HOT} --closed {callers} {EVERYWHERE}"
        return self._together(self.seconds, f"{load} --key-prefix {self._new_prefix()}")[0]

    def _per_second(self, report: Any) -> float:
        """Of the requests that began in a turn. loadgen's rate also counts the wait for the last."""
        return _succeeded(report) / self.seconds

    def _new_prefix(self) -> str:
        self.runs += 1
        return f"turn{self.runs}:"

    def _together(self, seconds: float, *loads: str) -> list[Any]:
        """The reports of simultaneous runs. Requests have the SDK's default deadlines."""
        common = f"run --keyspace serial --value fixed:{VALUE_BYTES} --force"
        common += f" --warmup {WARMUP_SECONDS}s --duration {seconds * 1000:.0f}ms"
        commands = [self.loadgen_command(f"{common} {load}", 1, deadline="") for load in loads]
        with ThreadPoolExecutor(len(commands)) as pool:
            outputs = pool.map(lambda command: run(*command, allowed=(0, EXIT_MISSED)), commands)
            reports = [json.loads(output) for output in outputs]
        if not all(report["series"] for report in reports):
            raise SystemExit("a run has measured no request: raise --seconds")
        return reports


def _accounts(prefix: str) -> str:
    """The options that select the keys of transfers, which loadgen marks with an `a`."""
    return f"--key-prefix {prefix}a --key-size {len(prefix) + 12}"


def _trips(what: str, limit: float) -> Figure:
    return Figure(f"{what}, round trips", Bound.AT_MOST, limit)


def _succeeded(report: Any) -> int:
    return sum(series["ok"] for series in report["series"])


def _percent_failed(report: Any) -> float:
    return 100 * failed(report) / max(1, failed(report) + _succeeded(report))
