"""The measurements. Each section starts its own servers, and yields its tables."""

import base64
import json
import os
import random
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from math import isnan, nan
from pathlib import Path

import bulk_latency
import engines
import indexing
from clusters import note, one_datacenter
from databases import set_pipelines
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
    fastest,
    figure,
    in_turn,
    note_burst,
    note_round,
    scratch,
    wait_for_others,
)
from store_atoll import Atoll, Overloaded, Workload
from store_caches import RedisClient, memcached_gets, redis_gets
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
KEYS_REGIONS = 1000
# The warm-up in `regions` writes each of them nine times on average.
KEYS_SIBLINGS = 200
DOCUMENTS = f"json:{VALUE_BYTES}"
# How often the storage counters are read during the long run of puts.
COUNTER_SECONDS = 5


@dataclass
class Bench:
    """The settings of a run, and the rounds of the current section."""

    builds: dict[str, Path]
    # The name and version of each selected store, such as "etcd": "etcd 3.7".
    rivals: dict[str, str]
    rounds: int
    seconds: float
    records: int
    index_sizes: indexing.Sizes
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
                cluster.wait_until_settled()
                cluster.warm(work)
        stores = {self.rivals[name]: shapes for name, shapes in rivals.items()}
        stores |= {name: cluster.shapes(work) for name, cluster in ours.items()}
        drivers = {name: fastest(name, of, self.seconds / 3) for name, of in stores.items()}
        return self.alternate(_label(work), drivers)

    def commands(
        self, label: str, clients: dict[str, RedisClient], command: str, pipeline: int, share: float
    ) -> Rounds:
        """Runs all rounds of a Redis command."""
        # A first run sizes the next. It also refills the cache, which writes invalidate.
        first = 3 * KEYS_REPLICATED if command == "GET" else KEYS_REPLICATED // 4
        drivers = {}
        for name, client in clients.items():
            send = partial(client.send, f"-t {command} -P {pipeline}")
            drivers[name] = Counted(send, send(first).rate)
        return self.alternate(label, drivers, share)


def requests(bench: Bench) -> Iterator[Table]:
    """Planning figures, and the comparisons with the caches and etcd."""
    planning = Table("planning", "request | load | rate | p50, p99 | CPU")
    compared = rival_table("rivals")

    def measure(work: Workload, ours: dict[str, Atoll], rivals: dict[str, Shapes]) -> None:
        meter = ours[ATOLL].meter_background() if work.operation == "put" else None
        rounds = bench.peak(work, ours, rivals)
        few = replace(work, keys=KEYS_LONE)
        drivers = {name: partial(of.send, few, "--closed 1") for name, of in ours.items()}
        lone = typical(bench.alternate(f"lone {_label(work)}", drivers, 1 / 3)[ATOLL])
        sustained = _sustained(ours[ATOLL], work, typical(rounds[ATOLL]).rate, 2 * bench.seconds)
        if meter:
            background = meter()
            rounds = _charged_rounds(rounds, background)
            lone, sustained = _charged(lone, background), _charged(sustained, background)
        add_rivals(compared, _label(work), rounds)
        peak = typical(rounds[ATOLL])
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


def builds(bench: Bench) -> Iterator[Table]:
    """Each kind of request on three nodes, only for the table that compares the builds."""
    if len(bench.builds) == 1:
        note("skipped: this section needs --baseline or --packaged")
        return
    share = 2 / 3
    with ExitStack() as stack:
        ours = _filled(bench.clusters(stack, 3), GET_QUORUM)

        def measure(work: Workload, in_flight: int, warmup: float = 0.15) -> None:
            load = f"--closed {in_flight}"
            drivers = {n: partial(of.send, work, load, warmup=warmup) for n, of in ours.items()}
            bench.alternate(f"{_label(work)}, {in_flight} in flight", drivers, share)

        for cluster in ours.values():
            cluster.wait_until_settled()
            cluster.warm(GET_QUORUM)
        # Light work comes first, so that it is not charged for what heavy writes have deferred.
        for work in (replace(GET_QUORUM, level="ONE"), GET_QUORUM):
            measure(work, IN_FLIGHT)
        for work in (GET_QUORUM, PUT_QUORUM):
            measure(replace(work, keys=KEYS_LONE), 1)
        for in_flight in (IN_FLIGHT, 512):
            measure(PUT_QUORUM, in_flight, warmup=2)
        bench.commands("pipelined `SET`", _redis_clients(ours), "SET", 16, share)
    yield from ()


def load(bench: Bench) -> Iterator[Table]:
    """A load, a restore and a higher replication factor, with new clusters in each round."""
    rows = bench.records // 6
    pending: list[tuple[str, dict[str, Future[Sample]]]] = []

    def start() -> tuple[ExitStack, dict[str, Atoll], dict[str, Atoll]]:
        running = stack.enter_context(ExitStack())
        loaded, raised = bench.clusters(running, 3), bench.clusters(running, 3)
        for cluster in raised.values():
            cluster.atoll("keyspace", "create", "raised", "--rf", "eu=1")
        return running, loaded, raised

    def measure(label: str, clusters: dict[str, Atoll], *command: str | Path) -> None:
        # The builds work one after the other, but wait for their deferred work together.
        samples = {}
        for name in order:
            cluster = clusters[name]
            wait_for_others(f"{name}: {label}")
            samples[name] = pool.submit(cluster.settled, cluster.timed(rows, *command), rows)
            note_burst(f"{name}: {label}")
        pending.append((f"{label}, until settled", samples))

    def collect() -> None:
        for label, samples in pending:
            rounds = bench.results.setdefault(label, {name: [] for name in samples})
            for name, sample in samples.items():
                rounds[name].append(sample.result())
            note_round(label, rounds)
        pending.clear()

    with ThreadPoolExecutor(2 * len(bench.builds)) as pool, ExitStack() as stack:
        folder = scratch(stack)
        _write_rows(folder / "rows.jsonl", rows)
        backup = (folder / "backups", "--key-file", folder / "key", "-k", "default")
        upcoming = start()
        for index in range(bench.rounds):
            running, loaded, raised = upcoming
            order = in_turn(bench.builds, index)
            measure("`atoll load`", loaded, "load", folder / "rows.jsonl")
            for name in order:
                raised[name].fill(Workload("put", "ONE", rows, "raised", DOCUMENTS))
            collect()
            if index == 0:  # Every build can read a backup of the oldest one.
                oldest = loaded.get(BASELINE, loaded[ATOLL])
                oldest.atoll("backup", "keygen", folder / "key")
                oldest.atoll("backup", "create", *backup)
            list(pool.map(Atoll.wait_until_settled, raised.values()))
            alter = ("keyspace", "alter", "raised", "--rf", "eu=3")
            measure("replication factor from 1 to 3", raised, *alter)
            measure("restore", loaded, "backup", "restore", *backup, "--as", "copy")
            if index + 1 < bench.rounds:
                upcoming = start()
            collect()
            running.close()
    table = Table("load", f"with {rows:,} records | rate of the command | CPU")
    for label, rounds in bench.results.items():
        table.add(label, rate(typical(rounds[ATOLL])), cpu(typical(rounds[ATOLL])))
    yield table


def compaction(bench: Bench) -> Iterator[Table]:
    """One long run of puts, during which every node must compact."""
    puts = 2 * bench.records
    work = replace(PUT_QUORUM, keys=bench.records // 3, value=DOCUMENTS)
    options = f"--mix put=1 --level {work.level} --closed {IN_FLIGHT} --warmup 0s --ops {puts}"
    with ExitStack() as stack, ThreadPoolExecutor() as pool:
        cluster = Atoll(stack, bench.builds[ATOLL], one_datacenter(3))
        before = during = cluster.storage()
        running = pool.submit(cluster.loadgen, f"run {work.data()} {options} --force")
        while not wait([running], COUNTER_SECONDS).done:
            nodes = cluster.storage()
            if not running.done():  # Work that an idle node does afterwards must not count.
                during = nodes
        sample = running.result()
        counts = {
            kind: min(
                b[kind]["units"] - a[kind]["units"] for a, b in zip(before, during, strict=True)
            )
            for kind in ("flushes", "compactions", "relocations")
        }
        if not counts["compactions"]:
            raise SystemExit(f"a node did not compact during {puts:,} puts: raise --records")
        settled = cluster.settled(sample, puts)
    table = Table("compaction", f"{puts:,} puts to {work.keys:,} keys | result")
    table.add(f"rate over {puts / sample.rate:.0f} s", rate(sample))
    table.add("p50, p99", latency(sample))
    table.add("CPU during the run", cpu(sample))
    table.add("**CPU until settled**", cpu(settled))
    table.add(f"{', '.join(counts)} on each node, at least", ", ".join(map(str, counts.values())))
    yield table


def regions(bench: Bench) -> Iterator[Table]:
    """Latencies of a client in one of three emulated regions."""
    table = Table("regions", "kind of keyspace | get: p50, p99 | put: p50, p99")
    with ExitStack() as stack:
        topology = (ROOT / "topology/three-dcs.toml").read_text()
        cluster = Atoll(stack, bench.builds[ATOLL], topology, "--wan")
        siblings = Workload("get", "LOCAL_QUORUM", KEYS_SIBLINGS)
        rows = {"siblings": siblings}
        for kind in ("lww", "merged", "serial"):
            cluster.atoll("keyspace", "create", kind, "--kind", kind)
            level = "QUORUM" if kind == "serial" else siblings.level
            rows[kind] = Workload("get", level, KEYS_REGIONS, kind)
        for work in rows.values():
            cluster.loadgen(f"load {work.data()} --level QUORUM --closed 256 --client-dc eu")
        rows["siblings at `QUORUM`"] = replace(siblings, level="QUORUM")
        load, seconds = "--rate 150 --client-dc eu", 4 * bench.seconds
        for label, work in rows.items():
            gets, put = cluster.send(work, load, seconds), replace(work, operation="put")
            # Only siblings need a context, which loadgen reads before its first put to a key.
            if work.keyspace == siblings.keyspace:
                puts = cluster.send(put, load, seconds, warmup=2)
            else:
                puts = cluster.send(put, f"{load} --blind", seconds)
            table.add(label, latency(gets), latency(puts))
    yield table


def large(bench: Bench) -> Iterator[Table]:
    """Three nodes with more data than their caches hold."""
    table = Table("large", f"with {bench.records:,} records | result | CPU")
    work = Workload("get", "QUORUM", bench.records, value=DOCUMENTS)

    def add(label: str, sample: Sample) -> None:
        tail = "" if isnan(sample.p99) else f", p99 {number(sample.p99)} ms"
        table.add(label, rate(sample) + tail, cpu(sample))
        note(f"  {label}: {rate(sample)}")

    with ExitStack() as stack:
        cluster = Atoll(stack, bench.builds[ATOLL], one_datacenter(3))
        timed = partial(cluster.timed, bench.records)
        gets = partial(cluster.send, work, f"--closed {IN_FLIGHT}", bench.seconds, warmup=0)
        repository = (cluster.folder / "backups", "--key-file", cluster.folder / "key")
        add("put at `QUORUM`, 512 in flight", cluster.settled(cluster.fill(work), bench.records))
        add("`atoll export --fast`", timed("export", "--fast", "--file", cluster.folder / "rows"))
        (cluster.folder / "rows").unlink()
        cluster.atoll("backup", "keygen", cluster.folder / "key")
        add("full backup", timed("backup", "create", *repository))
        add("get at `QUORUM`, files in the page cache", gets())
        _evict(cluster.home)
        add("get at `QUORUM`, after emptying the page cache", gets())
        peak = max(figure("VmHWM", Path(f"/proc/{p}/status").read_text()) for p in cluster.pids())
        table.add("peak memory of a node", f"{peak / 1024:.0f} MiB", "")
        # A settled node would have no log to replay.
        cluster.send(replace(work, operation="put"), "--closed 512", bench.seconds)
        cluster.dev("kill", "eu-1")
        start = time.monotonic()
        cluster.dev("start", "eu-1")
        table.add("start after a kill", f"{time.monotonic() - start:.1f} s", "")
    yield table


def bulk(bench: Bench) -> Iterator[Table]:
    """The latency of a light application beside bulk commands."""
    return bulk_latency.measure(bench.builds[ATOLL], bench.records, 10 * bench.seconds)


def engine(bench: Bench) -> Iterator[Table]:
    """The storage engine against RocksDB."""
    if name := bench.rivals.get("rocksdb"):
        yield engines.compare(name, bench.rounds, bench.records, bench.seconds / 2)


def indexes(bench: Bench) -> Iterator[Table]:
    """The targets of indexes and patches, partly against PostgreSQL."""
    build, postgres = bench.builds[ATOLL], bench.rivals.get("postgresql")
    return indexing.Measures(build, postgres, bench.rounds, bench.seconds, bench.index_sizes).run()


SECTIONS: dict[str, Callable[[Bench], Iterator[Table]]] = {
    section.__name__: section
    for section in (
        requests,
        builds,
        load,
        compaction,
        regions,
        large,
        bulk,
        engine,
        indexes,
    )
}


def _label(work: Workload) -> str:
    return f"{work.operation} at `{work.level}`"


def _filled(clusters: dict[str, Atoll], work: Workload) -> dict[str, Atoll]:
    for cluster in clusters.values():
        cluster.fill(replace(work, level="ALL"))
    return clusters


def _redis_clients(clusters: dict[str, Atoll]) -> dict[str, RedisClient]:
    """A client of each cluster's serial database, with concurrent pipelines and all keys."""
    clients = {}
    for name, cluster in clusters.items():
        clients[name] = RedisClient(["-u", cluster.exports()["ATOLL_REDIS"]], cluster.pids())
        set_pipelines(cluster, clients[name], "redis", "concurrent")
        clients[name].fill()
    return clients


def _write_rows(file: Path, rows: int) -> None:
    with file.open("w") as out:
        for n in range(rows):
            value = base64.b64encode(random.randbytes(VALUE_BYTES * 3 // 4)).decode()
            print(json.dumps({"key": f"key:{n:012}", "value": value}), file=out)


def _charged(sample: Sample, background: float) -> Sample:
    """Replaces the background time that fell into a short run with the full amount per write."""
    return replace(sample, cpu=sample.foreground + background)


def _charged_rounds(rounds: Rounds, background: float) -> Rounds:
    return rounds | {ATOLL: [_charged(sample, background) for sample in rounds[ATOLL]]}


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
