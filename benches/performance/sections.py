"""The measurements. Each section starts its own servers, and yields its tables."""

import base64
import json
import os
import random
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import count
from math import isnan, nan
from pathlib import Path

from harness import (
    IN_FLIGHT,
    KEYS_AT_ONE,
    KEYS_REPLICATED,
    VALUE_BYTES,
    Counted,
    Driver,
    Rounds,
    Sample,
    Shapes,
    alternate,
    attempts,
    fastest,
    figure,
    note,
    run,
    scratch,
)
from store_atoll import Atoll, Overloaded, Workload, one_datacenter
from store_caches import RedisClient, durable_redis, memcached_gets, redis_gets
from store_cassandra import Cassandra
from store_etcd import Etcd
from tables import (
    ATOLL,
    BASELINE,
    Table,
    add_rivals,
    cpu,
    latency,
    number,
    rate,
    rival_table,
    typical,
)

ROOT = Path(__file__).resolve().parents[2]
GET_ONE = Workload("get", "ONE", KEYS_AT_ONE)
GET_QUORUM = Workload("get", "QUORUM", KEYS_REPLICATED)
PUT_QUORUM = Workload("put", "QUORUM", KEYS_REPLICATED)
SUSTAINED_P99_MS = 50
# Four bisections find the sustained rate to a sixteenth of the peak.
BISECTIONS = 4
# So few that loadgen knows their contexts after a short warm-up.
KEYS_LONE = 32


@dataclass
class Bench:
    """The settings of a run, and the rounds of the current section."""

    builds: dict[str, Path]
    # The name and version of each selected store, such as "etcd": "etcd 3.7".
    rivals: dict[str, str]
    jars: Path
    rounds: int
    seconds: float
    records: int
    jvm_warmup: float
    results: dict[str, Rounds] = field(default_factory=dict)

    def clusters(self, stack: ExitStack, nodes: int) -> dict[str, Atoll]:
        """A new cluster of each build."""
        topology = one_datacenter(nodes)
        return {name: Atoll(stack, build, topology) for name, build in self.builds.items()}

    def alternate(self, label: str, drivers: Mapping[str, Driver], share: float = 1) -> Rounds:
        """Runs all rounds, with turns of this share of the usual length."""
        self.results[label] = alternate(label, drivers, self.rounds, self.seconds * share)
        return self.results[label]

    def peak(self, work: Workload, ours: dict[str, Atoll], rivals: dict[str, Shapes]) -> Rounds:
        """Compares the stores, each in its fastest shape."""
        if work.operation == "get":
            for cluster in ours.values():
                cluster.wait_until_sorted()
                cluster.warm(work)
        stores = {self.rivals[name]: shapes for name, shapes in rivals.items()}
        stores |= {name: cluster.shapes(work) for name, cluster in ours.items()}
        drivers = {name: fastest(name, of, self.seconds / 3) for name, of in stores.items()}
        return self.alternate(_label(work), drivers)


def requests(bench: Bench) -> Iterator[Table]:
    """Planning figures, and the comparisons with the caches and etcd."""
    planning = Table("planning", "request | load | rate | p50, p99 | CPU")
    compared = rival_table("rivals")

    def measure(work: Workload, ours: dict[str, Atoll], rivals: dict[str, Shapes]) -> None:
        rounds = bench.peak(work, ours, rivals)
        add_rivals(compared, _label(work), rounds)
        peak = typical(rounds[ATOLL])
        few = replace(work, keys=KEYS_LONE)
        drivers = {name: partial(of.send, few, "--closed 1") for name, of in ours.items()}
        lone = typical(bench.alternate(f"lone {_label(work)}", drivers, 1 / 3)[ATOLL])
        sustained = _sustained(ours[ATOLL], work, peak.rate, 2 * bench.seconds)
        for load, sample in (("lone", lone), ("**sustained**", sustained), ("peak", peak)):
            planning.add(_label(work), load, rate(sample), latency(sample), cpu(sample))

    with ExitStack() as stack:
        ours = _filled(bench.clusters(stack, 1), GET_ONE)
        caches: dict[str, Shapes] = {
            n: redis_gets(stack, n) for n in ("redis", "valkey") if n in bench.rivals
        }
        if "memcached" in bench.rivals:
            caches["memcached"] = memcached_gets(stack)
        measure(GET_ONE, ours, caches)
    with ExitStack() as stack:
        ours = _filled(bench.clusters(stack, 3), GET_QUORUM)
        etcd = Etcd(stack) if "etcd" in bench.rivals else None
        for work in (GET_QUORUM, PUT_QUORUM):
            measure(work, ours, {"etcd": etcd.shapes(work.operation)} if etcd else {})
    yield planning
    yield compared


def cassandra(bench: Bench) -> Iterator[Table]:
    """The main build against Cassandra."""
    if "cassandra" not in bench.rivals:
        return
    table = rival_table("cassandra")
    with ExitStack() as stack:
        ours = _filled({ATOLL: Atoll(stack, bench.builds[ATOLL], one_datacenter(3))}, GET_QUORUM)
        theirs = Cassandra(stack, bench.jars)
        theirs.warm(bench.jvm_warmup)
        for work in (GET_QUORUM, PUT_QUORUM):
            rounds = bench.peak(work, ours, {"cassandra": theirs.shapes(work.operation)})
            add_rivals(table, _label(work), rounds)
    yield table


def redis(bench: Bench) -> Iterator[Table]:
    """redis-benchmark against a serial database with three replicas, and against Redis."""
    if "redis" not in bench.rivals:
        return
    table = rival_table("redis")
    with ExitStack() as stack:
        ours = bench.clusters(stack, 3)
        clients = {bench.rivals["redis"]: durable_redis(stack)}
        for name, cluster in ours.items():
            clients[name] = RedisClient(["-u", cluster.exports()["ATOLL_REDIS"]], cluster.pids())
        for client in clients.values():
            client.fill()

        def measure(pipeline: int, suffix: str, share: float) -> None:
            for command in ("GET", "SET"):
                # A first run sizes the next. It also refills the cache, which writes invalidate.
                first = 3 * KEYS_REPLICATED if command == "GET" else KEYS_REPLICATED // 4
                drivers = {}
                for name, client in clients.items():
                    send = partial(client.send, f"-t {command} -P {pipeline}")
                    drivers[name] = Counted(send, send(first).rate)
                label = f"`{command}`{suffix}"
                add_rivals(table, label, bench.alternate(label, drivers, share))

        measure(16, ", concurrent pipelines", 2 / 3)
        clients.pop(BASELINE, None)  # An older release may have no ordered pipelines.
        for name in ours.keys() & clients.keys():
            order_pipelines(ours[name], clients[name])
        measure(16, ", ordered pipelines", 1 / 2)
        measure(1, ", no pipelines", 1 / 3)
    # The tool times only the first reply of a pipeline.
    yield table.without("p99")


def load(bench: Bench) -> Iterator[Table]:
    """`atoll load` of a fifth of the records, into a new keyspace in each round."""
    rows = bench.records // 5
    names = (f"loaded{n}" for n in count())
    with ExitStack() as stack:
        file = scratch(stack) / "rows.jsonl"
        with file.open("w") as out:
            for n in range(rows):
                value = base64.b64encode(random.randbytes(VALUE_BYTES * 3 // 4)).decode()
                print(json.dumps({"key": f"key:{n:012}", "value": value}), file=out)

        def once(cluster: Atoll, _seconds: float) -> Sample:
            keyspace = next(names)
            cluster.command("keyspace", "create", keyspace)
            return cluster.timed(rows, "load", file, "--keyspace", keyspace)

        drivers = {name: partial(once, of) for name, of in bench.clusters(stack, 3).items()}
        sample = typical(bench.alternate("`atoll load`", drivers)[ATOLL])
    label = f"`atoll load` of {rows:,} JSON lines"
    yield Table("load", "work | records | CPU", [(label, rate(sample), cpu(sample))])


def regions(bench: Bench) -> Iterator[Table]:
    """Latencies of a client in one of three emulated regions."""
    table = Table("regions", "keyspace and level | get: p50, p99 | put: p50, p99")
    with ExitStack() as stack:
        topology = (ROOT / "topology/three-dcs.toml").read_text()
        cluster = Atoll(stack, bench.builds[ATOLL], topology, "--wan")
        cluster.command("keyspace", "create", "serial", "--conflict", "serial")
        local = Workload("get", "LOCAL_QUORUM", 1000)
        quorum = replace(local, level="QUORUM")
        serial = replace(quorum, keyspace="serial")
        for work in (quorum, serial):
            cluster.loadgen(f"load {work.data()} --level QUORUM --closed 256 --client-dc eu")
        for label, work in (("`LOCAL_QUORUM`", local), ("`QUORUM`", quorum), ("serial", serial)):
            both = (replace(work, operation=operation) for operation in ("get", "put"))
            send = partial(cluster.send, load="--rate 150 --client-dc eu", seconds=bench.seconds)
            table.add(label, *(latency(send(one)) for one in both))
    yield table


def large(bench: Bench) -> Iterator[Table]:
    """Three nodes with more data than their caches hold."""
    table = Table("large", f"with {bench.records:,} records | result | CPU")
    work = Workload("get", "QUORUM", bench.records, value=f"json:{VALUE_BYTES}")

    def add(label: str, sample: Sample) -> None:
        tail = "" if isnan(sample.p99) else f", p99 {number(sample.p99)} ms"
        table.add(label, rate(sample) + tail, cpu(sample))
        note(f"  {label}: {rate(sample)}")

    with ExitStack() as stack:
        cluster = Atoll(stack, bench.builds[ATOLL], one_datacenter(3))
        timed = partial(cluster.timed, bench.records)
        gets = partial(cluster.send, work, f"--closed {IN_FLIGHT}", bench.seconds, warmup=0)
        repository = (cluster.folder / "backups", "--key-file", cluster.folder / "key")
        add("put at `QUORUM`, 512 in flight", cluster.fill(work))
        cluster.wait_until_sorted()
        add("`atoll export --fast`", timed("export", "--fast", "--file", cluster.folder / "rows"))
        (cluster.folder / "rows").unlink()
        cluster.command("backup", "keygen", cluster.folder / "key")
        add("full backup", timed("backup", "create", *repository))
        add("get at `QUORUM`, files in the page cache", gets())
        _evict(cluster.home)
        add("get at `QUORUM`, after emptying the page cache", gets())
        add("restore", timed("backup", "restore", *repository, "-k", "default", "--as", "copy"))
        peak = max(figure("VmHWM", Path(f"/proc/{p}/status").read_text()) for p in cluster.pids())
        table.add("peak memory of a node", f"{peak / 1024:.0f} MiB", "")
        cluster.dev("kill", "eu-1")
        start = time.monotonic()
        cluster.dev("start", "eu-1")
        table.add("start after a kill", f"{time.monotonic() - start:.1f} s", "")
    yield table


SECTIONS: dict[str, Callable[[Bench], Iterator[Table]]] = {
    section.__name__: section for section in (requests, redis, load, regions, large, cassandra)
}


def order_pipelines(cluster: Atoll, client: RedisClient) -> None:
    """Makes the pipelines of the serial database ordered."""
    cluster.command("keyspace", "alter", "redis", "--pipelines", "ordered")
    for _ in attempts("ordered pipelines"):
        if "pipelines=ordered" in run("redis-cli", *client.connection, "info", "atoll"):
            return


def _label(work: Workload) -> str:
    return f"{work.operation} at `{work.level}`"


def _filled(clusters: dict[str, Atoll], work: Workload) -> dict[str, Atoll]:
    for cluster in clusters.values():
        cluster.fill(replace(work, level="ALL"))
    return clusters


def _sustained(cluster: Atoll, work: Workload, peak: float, seconds: float) -> Sample:
    """Bisects the open-loop rates below `peak`. A missed step is repeated once."""
    best = Sample(nan, nan)
    low, high = 0.0, peak
    for _ in range(BISECTIONS):
        target = round((low + high) / 2)
        # Room for all requests that can still meet the objective.
        room = max(1000, target * SUSTAINED_P99_MS // 1000)
        for _ in range(2):
            try:
                sample = cluster.send(work, f"--rate {target} --max-inflight {room}", seconds)
            except Overloaded as reason:
                note(f"  {_label(work)} at {target}/s: {reason!s:.120}")
                continue
            note(f"  {_label(work)} at {target}/s: {latency(sample)}")
            if sample.p99 < SUSTAINED_P99_MS:
                best, low = sample, target
                break
        else:
            high = target
    return best


def _evict(folder: Path) -> None:
    """Drops the files below `folder` from the page cache."""
    for path in filter(Path.is_file, folder.rglob("*")):
        with suppress(FileNotFoundError), path.open("rb") as file:
            os.fdatasync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
