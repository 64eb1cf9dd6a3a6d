"""The turns of the `serial` benchmark on three nodes in one datacenter."""

import base64
import random
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from datetime import datetime
from functools import partial
from pathlib import Path

from clusters import one_datacenter
from databases import database, http_url
from harness import IN_FLIGHT, Counted, Sample, attempts, settle
from lone_requests import LoneRedis
from serial_figures import Bound, Figure, Readings, not_fewer, not_longer
from serial_regions import BLIND, VALUE_BYTES
from store_atoll import Atoll, Workload

LARGE_BYTES = 100_000
# Within one datacenter, a pipeline runs as one transaction from this many keys.
LARGE_KEYS = 32
# Of each kind in a turn. Three nodes then write about 80 MB.
LARGE_WRITES = 96
# A get takes 0.2 ms, so a few of them would only measure a moment of the machine.
LARGE_READS = 5_000
# Few enough that a short turn finds them warm.
LONE_KEYS = 32
# Two random accounts per transfer, so this leaves 2% of them cold.
WARMUP_TRANSFERS_PER_ACCOUNT = 2
# Values per account in a restored keyspace, so that the start of the command counts little.
RESTORED_VALUES_PER_ACCOUNT = 3


class Local(Atoll):
    """Three replicas, and a serial keyspace with a default Redis database."""

    def __init__(self, stack: ExitStack, build: Path, seconds: float, keys: int) -> None:
        super().__init__(stack, build, one_datacenter(3))
        self.seconds = seconds
        self.keys = keys
        self.redis_url = database(self, "serial").connection[1]
        self.http = f"--target {http_url(self)}"
        self.entries_per_transfer = 0.0
        self.env["ATOLL_BACKUP_KEY_FILE"] = "backup.key"
        self.atoll("backup", "keygen", "backup.key")

    def prepare_cost(self) -> Callable[[], Readings]:
        """Warms the keys. A turn measures transfers and writes under load."""
        writes = self._small("put", self.keys)
        self.fill(writes)
        transfers = Counted(self._transfer, self.keys)
        transfers.rate = self._transfer(WARMUP_TRANSFERS_PER_ACCOUNT * self.keys).rate

        def turn() -> Readings:
            moved = transfers(self.seconds)
            written = self.send(writes, f"--closed {IN_FLIGHT} {BLIND}", self.seconds)
            settle(self.pids())
            return {
                Figure("log entries per transfer", Bound.AT_MOST, 19): self.entries_per_transfer,
                Figure("CPU per transfer, µs", Bound.RATIO_AT_MOST, 0.75): moved.cpu * 1e6,
                Figure("CPU per warm write, µs", Bound.RATIO_AT_MOST, 0.8): written.cpu * 1e6,
                Figure("transfers per second"): moved.rate,
                Figure("warm writes per second"): written.rate,
            }

        return turn

    def prepare_unchanged(self) -> Callable[[], Readings]:
        """Warms the keys. A turn measures what must not become slower."""
        self.fill(self._small("put", self.keys))
        self._large()

        def turn() -> Readings:
            lone = partial(self.send, load=f"--closed 1 {BLIND}", seconds=self.seconds / 4)
            http = partial(self.send, load=f"--closed {IN_FLIGHT} {self.http}")
            readings = {
                not_longer("lone write, ms"): lone(self._small("put", LONE_KEYS)).p50,
                not_longer("lone get, ms"): lone(self._small("get", LONE_KEYS)).p50,
            }
            for operation in ("get", "put", "transfer"):
                sample = http(self._small(operation, self.keys), seconds=self.seconds / 2)
                readings[not_fewer(f"HTTP {operation}s per second")] = sample.rate
            readings |= self._large()
            settle(self.pids())
            return readings

        return turn

    def warm_accounts(self) -> None:
        self._transfer(WARMUP_TRANSFERS_PER_ACCOUNT * self.keys)

    def transfers(self, seconds: float, warmup_seconds: float) -> float:
        """The rate of transfers between warm accounts."""
        work = self._small("transfer", self.keys)
        return self.send(work, f"--closed {IN_FLIGHT}", seconds, warmup_seconds / seconds).rate

    @contextmanager
    def follower(self, keyspace: str) -> Iterator[None]:
        """Records a keyspace in a repository of its name. The recording must reach the end."""
        follow = ["backup", "create", keyspace, "-k", keyspace, "--every", "1h", "--follow"]
        with self._spawn(f"follower-{keyspace}", [self.program, *follow], {}) as process:
            try:
                self._wait_for_follower(keyspace)
                yield
                self._wait_for_follower(keyspace)
            finally:
                process.terminate()

    def watermark_age(self, keyspace: str) -> float:
        """In seconds, for the latest point that the follower of this keyspace has recorded."""
        windows = self.report("backup", "list", keyspace, "--windows")
        marks = (window["mark"] for window in windows if window["mark"])
        times = (datetime.fromisoformat(mark).timestamp() for mark in marks)
        return time.time() - max(times, default=0)

    def prepare_restore(self) -> Callable[[], Readings]:
        """Backs up values, and records transfers after them. A turn restores both states."""
        self.atoll("keyspace", "create", "saved", "--kind", "serial")
        values = self._small("put", RESTORED_VALUES_PER_ACCOUNT * self.keys)
        self.fill(replace(values, keyspace="saved"))
        with self.follower("saved"):
            self._transfer(WARMUP_TRANSFERS_PER_ACCOUNT * self.keys, "saved")
        backup = self.report("backup", "list", "saved")[0]["id"]
        sources = {"a backup": ["--backup", backup], "recorded transfers": ["--at", "latest"]}

        def turn() -> Readings:
            readings = {}
            for what, source in sources.items():
                self.runs += 1
                began = time.monotonic()
                done = self.report("backup", "restore", "saved", *source, f"--as=copy{self.runs}")
                figure = Figure(f"restore of {what}, keys per second", Bound.RATIO_AT_LEAST, 0.8)
                readings[figure] = done["keyspaces"][0]["keys"] / (time.monotonic() - began)
                settle(self.pids())
            return readings

        return turn

    def _wait_for_follower(self, keyspace: str) -> None:
        began = time.time()
        for _ in attempts(f"the follower of {keyspace}"):
            time.sleep(1)
            if "created backup" not in self.log(f"follower-{keyspace}").read_text():
                continue
            if time.time() - self.watermark_age(keyspace) > began:
                return

    def _small(self, operation: str, keys: int) -> Workload:
        return Workload(operation, "QUORUM", keys, "serial", f"fixed:{VALUE_BYTES}")

    def _transfer(self, count: int, keyspace: str = "serial") -> Sample:
        work = replace(self._small("transfer", self.keys), keyspace=keyspace)
        before = self._entries()
        load = f"--mix transfer=1 --closed {IN_FLIGHT} --warmup 0s --ops {count} --force"
        sample = self.loadgen(f"run {work.data()} {load}", 1)
        self.entries_per_transfer = (self._entries() - before) / count
        return sample

    def _entries(self) -> int:
        return sum(int(node["entries"]) for node in self.storage())

    def _large(self) -> Readings:
        """One Redis connection overwrites and reads the same keys."""
        value = base64.b64encode(random.randbytes(LARGE_BYTES * 3 // 4)).decode()
        sets = [f"SET large:{n} {value}" for n in range(LARGE_KEYS)]
        requests = {
            "`SET`": ([f"SET large {value}"], LARGE_WRITES),
            "`GET`": (["GET large"], LARGE_READS),
            "`MSET` of two values": ([f"MSET left {value} right {value}"], LARGE_WRITES // 2),
            f"pipeline of {LARGE_KEYS} `SET`s": (sets, LARGE_WRITES // LARGE_KEYS),
        }
        with ExitStack() as stack:
            redis = LoneRedis(stack, self.redis_url)
            return {
                not_longer(f"{what} of 100 KB, ms"): redis.median_ms(*request)
                for what, request in requests.items()
            }
