"""The measures of the section `indexes`. Each starts its own servers, and adds rows to a table."""

import json
import re
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from functools import partial
from itertools import count, islice
from math import nan
from pathlib import Path
from statistics import fmean, median
from urllib.request import urlopen

from clusters import note, one_datacenter
from harness import (
    IN_FLIGHT,
    VALUE_BYTES,
    Driver,
    Rounds,
    Sample,
    Shapes,
    alternate,
    fastest,
    figure,
    run,
)
from http_api import Gateways
from serial_figures import NOISE
from store_atoll import EXIT_MISSED, Atoll, Workload
from store_postgres import ID, Replicated
from tables import ATOLL, Table, number, spread, typical

KEYSPACE = "docs"
# The index and the page size of loadgen's queries.
INDEX = "by_id"
ROWS = 50
HOT_WRITERS = 16
OPEN_ORDERS = 20
COUNTED_QUERIES = 50
# The peak that docs/deploy/planning.md gives for a node with default settings.
MEMORY_MIB_MAX = 1024
QUERY = """\\set n random(0, 4294967295)
SELECT key, doc FROM {table} WHERE {id} >= lpad(to_hex(CAST(:n AS bigint)), 8, '0')
  ORDER BY {id} LIMIT {rows};"""
PATCH = """\\set key random(0, {last})
UPDATE docs SET doc = jsonb_set(doc, '{{logins}}', to_jsonb(coalesce((doc->'logins')::bigint, 0) + 1))
  WHERE key = :key RETURNING doc;"""


@dataclass(frozen=True)
class Sizes:
    """The options of the section. The targets are for the defaults."""

    only: Sequence[str] = ()
    values: int = 20_000
    put_seconds: float = 60
    closed_orders: int = 100_000
    build_values: int = 1_000_000
    memory_values: int = 3_000_000
    nodes: Sequence[int] = (3, 12)


class Measures:
    """`postgres` is the name and version of PostgreSQL. Without it, its rows are left out."""

    def __init__(
        self, build: Path, postgres: str | None, rounds: int, seconds: float, sizes: Sizes
    ) -> None:
        self.folder, self.postgres = build, postgres
        self.rounds, self.seconds, self.sizes = rounds, seconds, sizes
        self.table = Table("indexes", "measure | Atoll | compared with | result (range) | target")

    def run(self) -> Iterator[Table]:
        """Yields the table even if a measure has failed. The others still run."""
        failed = []
        for name in self.sizes.only or MEASURES:
            if name in WITH_POSTGRES and not self.postgres:
                continue
            note(f"indexes: {name}")
            try:
                with ExitStack() as stack:
                    MEASURES[name](self, stack)
            except (SystemExit, AssertionError) as error:
                note(f"{name} failed: {error}")
                failed.append(name)
        yield self.table
        if failed:
            raise SystemExit(f"the measures {', '.join(failed)}")

    def queries(self, stack: ExitStack) -> None:
        cluster, work = self._filled(stack, "query", self.sizes.values)
        _make_queryable(cluster, work)
        theirs = Replicated(stack)
        theirs.copy(cluster, KEYSPACE)
        theirs.sql(f"""CREATE INDEX ON docs ({ID});
            CREATE TABLE texts AS SELECT key, {ID} AS id, doc::text FROM docs;
            CREATE INDEX ON texts (id); VACUUM ANALYZE;""")
        cluster.wait_until_settled()
        cluster.warm(work)
        jsonb, text = f"{self.postgres}, `jsonb`", f"{self.postgres}, `text`"
        targets = {"QUORUM": 0.4, "ONE": 0.7}
        stores = {level: cluster.shapes(replace(work, level=level)) for level in targets}
        stores[jsonb] = theirs.shapes(QUERY.format(table="docs", id=ID, rows=ROWS))
        stores[text] = theirs.shapes(QUERY.format(table="texts", id="id", rows=ROWS))
        rounds = self._peak("queries", stores)
        for level, target in targets.items():
            label = f"queries of {ROWS} rows at `{level}`"
            self._add_rates(label, rounds, level, jsonb, target)
            self._add_rates(label, rounds, level, text)

    def patches(self, stack: ExitStack) -> None:
        cluster, work = self._filled(stack, "patch", self.sizes.values)
        theirs, name = Replicated(stack), f"{self.postgres}, `jsonb_set`"
        theirs.copy(cluster, KEYSPACE)
        stores = {
            ATOLL: cluster.shapes(work),
            name: theirs.shapes(PATCH.format(last=work.keys - 1)),
        }
        self._add_rates(
            "serial patches of random keys", self._peak("patches", stores), ATOLL, name, 1
        )

    def increments(self, stack: ExitStack) -> None:
        cluster, work = self._filled(stack, "patch", 1)
        load, name = f"--closed {HOT_WRITERS}", "read-modify-write"

        def update(seconds: float) -> Sample:
            # An update gives up after too many conflicts. Only those that succeed count.
            times = f"--warmup 0s --duration {seconds * 1000:.0f}ms --force"
            options = f"run {work.data()} --mix update=1 --level {work.level} {load} {times}"
            report = json.loads(run(*cluster.loadgen_command(options), allowed=(0, EXIT_MISSED)))
            [series] = report["series"]
            if series["errors"]:
                note(f"  {series['ok']} updates succeeded; failed: {series['errors']}")
            if not series["ok"]:
                raise SystemExit("no update has succeeded")
            return Sample(report["throughput"], nan)

        drivers: dict[str, Driver] = {ATOLL: partial(cluster.send, work, load), name: update}
        rounds = alternate("increments", drivers, self.rounds, self.seconds)
        self._add_rates(f"increments of one key by {HOT_WRITERS} writers", rounds, ATOLL, name, 10)

    def puts(self, stack: ExitStack) -> None:
        indexed, work = self._filled(stack, "put", self.sizes.values, "lww")
        plain, _ = self._filled(stack, "put", work.keys, "lww")
        _create_index(indexed)
        beside = replace(work, keyspace="beside")
        indexed.atoll("keyspace", "create", beside.keyspace, "--kind", "lww")
        indexed.fill(beside)
        load, waits = f"--closed {IN_FLIGHT} --blind", []

        def put(seconds: float) -> Sample:
            sample = indexed.send(work, load, seconds, warmup=0)
            _catch_up(indexed, INDEX)
            waits.append(time.time() - indexed.ended)
            return sample

        name, seconds = "a cluster without indexes", self.sizes.put_seconds
        drivers = {
            "beside": partial(indexed.send, beside, load),
            name: partial(plain.send, work, load),
        }
        rounds = alternate("unindexed puts", drivers, self.rounds, self.seconds)
        self._add_rates("puts beside an indexed keyspace", rounds, "beside", name, 1 - NOISE)
        rounds = alternate(
            "puts",
            {ATOLL: put, name: partial(plain.send, work, load, warmup=0)},
            self.rounds,
            seconds,
        )
        label = f"puts that change an indexed field, for {seconds:g} s"
        self._add_rates(label, rounds, ATOLL, name, 0.7)
        longest = f"{number(max(waits))} s at worst"
        self._add("seconds until the index has caught up", longest, "–", waits, at_most=1)

    def queue(self, stack: ExitStack) -> None:
        cluster, closed = self._cluster(stack), self.sizes.closed_orders
        _create_index(cluster, "by_status", "--field=status:string", "--field=placed:number")

        def first_open(expected: int) -> list[float]:
            """The latencies of one caller, in milliseconds."""
            _catch_up(cluster, "by_status")
            keys, latencies = [f"order:{expected + n}" for n in range(OPEN_ORDERS)], list[float]()
            with _gateway(cluster) as api:
                api.send("POST", f"{KEYSPACE}/query/by_status", limit=1)  # Connects.
                while sum(latencies) < 1000 * self.seconds:
                    start = time.monotonic()
                    items = api.query(KEYSPACE, "by_status", '{"eq": ["open"]}', OPEN_ORDERS)
                    found = [item["key"] for item in islice(items, OPEN_ORDERS)]
                    latencies.append(1000 * (time.monotonic() - start))
                    if found != keys:
                        raise SystemExit(f"the first open orders are {found}, not {keys}")
            return latencies

        before, after = [], []
        _write_orders(cluster, range(OPEN_ORDERS), "open")
        for first in range(0, self.rounds * closed, closed):
            _write_orders(cluster, range(first + OPEN_ORDERS, first + OPEN_ORDERS + closed), "open")
            before.append(first_open(first))
            _write_orders(cluster, range(first, first + closed), "closed")
            after.append(first_open(first + closed))
            note(f"  open orders: {_latency(before[-1:])}, then {_latency(after[-1:])}")
        ratios = [fmean(new) / fmean(old) for new, old in zip(after, before, strict=True)]
        label = f"time for the first {OPEN_ORDERS} open orders, after {closed:,} were closed"
        self._add(label, _latency(after), f"before: {_latency(before)}", ratios, at_most=3)

    def build(self, stack: ExitStack) -> None:
        values, name = self.sizes.build_values, f"{self.postgres}, `CREATE INDEX CONCURRENTLY`"
        cluster, _ = self._filled(stack, "query", values)
        theirs = Replicated(stack)
        theirs.copy(cluster, KEYSPACE)
        cluster.wait_until_settled()
        names = (f"built_{n}" for n in count())

        def ours(_: float) -> Sample:
            index = (next(names), "-k", KEYSPACE)
            sample = cluster.timed(values, "index", "create", *index, "--field=id:string")
            cluster.atoll("index", "drop", *index)
            return sample

        drivers = {ATOLL: ours, name: lambda _: theirs.build(values)}
        rounds = alternate("builds", drivers, self.rounds, 0)
        new, old = ([values / sample.rate for sample in of] for of in rounds.values())
        times = f"{number(median(new))} s", f"{name}: {number(median(old))} s"
        ratios = [a / b for a, b in zip(new, old, strict=True)]
        self._add(f"time to build an index of {values:,} values", *times, ratios, at_most=3)

    def memory(self, stack: ExitStack) -> None:
        cluster, work = self._cluster(stack, nodes=1), _work("query", self.sizes.memory_values)
        _create_index(cluster)
        cluster.fill(work)
        _make_queryable(cluster, work)
        cluster.wait_until_settled()
        # Enough queries to read most values, and so to fill the caches.
        load = f"--closed {IN_FLIGHT} --warmup 0s --ops {max(100, work.keys // ROWS)} --force"
        cluster.loadgen(f"run {work.data()} --mix query=1 --level ONE {load}")
        status = Path(f"/proc/{cluster.pids()[0]}/status").read_text()
        now, peak = (figure(name, status) / 1024 for name in ("VmRSS", "VmHWM"))
        label = f"peak resident MiB of a node with {work.keys:,} indexed values"
        self._add(label, f"{now:.0f} MiB at the end", "–", [peak], at_most=MEMORY_MIB_MAX)

    def fanout(self, _: ExitStack) -> None:
        # loadgen's first thousand keys form one group.
        work, group = _work("query", 1000), "user000000000"
        for nodes in self.sizes.nodes:
            with ExitStack() as stack:
                cluster = self._cluster(stack, "serial", nodes, f"--group-bytes={len(group)}")
                cluster.fill(work)
                _create_index(cluster, "in_group", "--field=id:string", "--per-group")
                self._count_requests(cluster, KEYSPACE, "in_group", {"group": group})
                spread_out = replace(work, keyspace="spread", keys=self.sizes.values)
                cluster.atoll("keyspace", "create", spread_out.keyspace, "--kind", "serial")
                cluster.fill(spread_out)
                cluster.atoll("index", "create", INDEX, "-k", "spread", "--field=id:string")
                self._count_requests(cluster, spread_out.keyspace, INDEX, {})

    def _count_requests(
        self, cluster: Atoll, keyspace: str, index: str, scope: Mapping[str, str]
    ) -> None:
        for level in ("QUORUM", "ONE"):
            before = _metric(cluster, "atoll_query_requests_total")
            with _gateway(cluster) as api:
                for n in range(COUNTED_QUERIES):
                    body = json.dumps({**scope, "gte": f"{n * 128 // COUNTED_QUERIES:02x}"})
                    items = api.query(keyspace, index, body, ROWS, level=level)
                    if len(list(islice(items, ROWS))) != ROWS:
                        raise SystemExit(f"{index} has too few rows for {body}")
            requests = _metric(cluster, "atoll_query_requests_total") - before
            where = f"{'a group' if scope else 'a keyspace'} at `{level}`"
            label = f"requests per query of {where}, {len(cluster.nodes())} nodes"
            pages = f"{api.requests / COUNTED_QUERIES:.2f} pages"
            self._add(label, pages, "–", [requests / COUNTED_QUERIES])

    def _cluster(
        self, stack: ExitStack, kind: str = "serial", nodes: int = 3, *options: str
    ) -> Atoll:
        cluster = Atoll(stack, self.folder, one_datacenter(nodes, min(nodes, 3)))
        cluster.wait_finalized()
        cluster.atoll("keyspace", "create", KEYSPACE, "--kind", kind, *options)
        return cluster

    def _filled(
        self, stack: ExitStack, operation: str, values: int, kind: str = "serial"
    ) -> tuple[Atoll, Workload]:
        cluster, work = self._cluster(stack, kind), _work(operation, values)
        cluster.fill(replace(work, level="ALL"))
        return cluster, work

    def _peak(self, label: str, stores: Mapping[str, Shapes]) -> Rounds:
        drivers = {name: fastest(name, of, self.seconds / 3) for name, of in stores.items()}
        return alternate(label, drivers, self.rounds, self.seconds)

    def _add_rates(
        self, label: str, rounds: Rounds, ours: str, theirs: str, at_least: float = nan
    ) -> None:
        new, old = (typical(rounds[name]) for name in (ours, theirs))
        ratios = [a.rate / b.rate for a, b in zip(rounds[ours], rounds[theirs], strict=True)]
        self._add(label, _rate(new), f"{theirs}: {_rate(old)}", ratios, at_least=at_least)

    def _add(
        self,
        label: str,
        ours: str,
        theirs: str,
        results: Sequence[float],
        at_least: float = nan,
        at_most: float = nan,
    ) -> None:
        """Judges the median of the rounds. A limit of NaN is none."""
        limits = {"at least": at_least, "at most": at_most}
        target = "".join(f"{word} {limit:g}" for word, limit in limits.items() if limit > 0) or "–"
        is_missed = median(results) < at_least or median(results) > at_most
        result = spread(results) if len(results) > 1 else number(results[0])
        self.table.add(label, ours, theirs, result, target + ", **missed**" * is_missed)
        note(f"  {' | '.join(self.table.rows[-1])}")


MEASURES: dict[str, Callable[[Measures, ExitStack], None]] = {
    "queries": Measures.queries,
    "patches": Measures.patches,
    "increments": Measures.increments,
    "puts": Measures.puts,
    "queue": Measures.queue,
    "build": Measures.build,
    "memory": Measures.memory,
    "fanout": Measures.fanout,
}
WITH_POSTGRES = ("queries", "patches", "build")


def _work(operation: str, values: int) -> Workload:
    return Workload(operation, "QUORUM", values, KEYSPACE, f"json:{VALUE_BYTES}")


def _create_index(cluster: Atoll, name: str = INDEX, *options: str) -> None:
    cluster.atoll("index", "create", name, "-k", KEYSPACE, *(options or ["--field=id:string"]))


def _make_queryable(cluster: Atoll, work: Workload) -> None:
    """Adds a value that sorts last, because loadgen counts an empty result as a miss."""
    cluster.atoll("set", f"user{work.keys:012}", '{"id": "z"}', "-k", KEYSPACE, "--level", "ALL")
    _create_index(cluster)


def _gateway(cluster: Atoll) -> closing[Gateways]:
    exports = cluster.exports()
    return closing(Gateways([exports["ATOLL_HTTP"]], exports["ATOLL_PASSWORD"]))


def _catch_up(cluster: Atoll, index: str) -> None:
    """A node answers a query only once it has indexed all earlier writes."""
    cluster.atoll("query", index, "-k", KEYSPACE, "--eq", "nothing", "--level", "ALL")


def _write_orders(cluster: Atoll, numbers: Iterable[int], status: str) -> None:
    file = cluster.folder / "orders.jsonl"
    rows = ({"key": f"order:{n}", "value": {"status": status, "placed": n}} for n in numbers)
    file.write_text("".join(f"{json.dumps(row)}\n" for row in rows))
    cluster.atoll("load", file, "-k", KEYSPACE)


def _metric(cluster: Atoll, name: str) -> float:
    """The sum over all nodes."""
    total = 0.0
    for address in set(re.findall(r'"admin": ?"([^"]+)"', cluster.atoll("status", "-o", "json"))):
        with urlopen(f"http://{address}/metrics", timeout=cluster.timeout) as response:
            lines = response.read().decode().splitlines()
        total += sum(float(line.split()[-1]) for line in lines if line.startswith(name))
    return total


def _rate(sample: Sample) -> str:
    cpu = f", {number(sample.cpu * 1e6)} µs of CPU" if sample.cpu > 0 else ""
    return f"{number(sample.rate / 1000)} k/s{cpu}"


def _latency(rounds: Sequence[Sequence[float]]) -> str:
    return f"{number(median(map(fmean, rounds)))} ms, at worst {number(max(map(max, rounds)))} ms"
