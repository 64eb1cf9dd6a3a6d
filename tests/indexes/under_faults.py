#!/usr/bin/env python3
"""Builds indexes, adds a node, replaces a disk, restores a backup and adopts a residency rule,
while clients write and query, and nodes are killed.

Half of the keys are never written again, so each query during the run must return exactly those
that match. Afterwards, every query must equal a filtered export. No file of the node in `us` may
contain a key or an indexed field of a keyspace that is resident in `eu`.
"""

import argparse
import json
import random
import shutil
import signal
import subprocess
import sys
import tomllib
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, suppress
from dataclasses import dataclass, field
from itertools import count, product
from pathlib import Path
from threading import Event
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[2] / "benches"))

from clusters import Failure, Node, note
from http_api import Gateways, Unavailable
from indexed_cluster import Index, IndexedCluster, workspace

KEYSPACES = {
    "orders": "--kind serial",
    "carts": "--kind siblings",
    "people": "--kind serial --residency eu",
    "adopted": "--kind lww",
}
RESTORED = {"orders-copy": "orders", "people-copy": "people"}
BY_STATUS = Index("by_status", ("status:string", "total:number"))
BY_NOTE = Index("by_note", ("note:string",))
BY_TOTAL = Index("by_total", ("total:number", "status:string"), is_sparse=True, is_per_group=True)
INDEXES = (BY_STATUS, BY_NOTE, BY_TOTAL)
STATUSES = ("open", "paid", "shipped")
GROUPS = 8
TOTAL_MAX = 100
# A killed node stays down this long. The next kill follows after a pause, which grows within a
# step, so that even a slow machine completes it.
DOWN_SECONDS = 1.5
PAUSE_SECONDS = 3
WRITES_PER_QUERY = 10
REQUEST_SECONDS = 2

# The sorted values of each key.
type Contents = Mapping[str, list[str]]
type Rows = list[tuple[str, list[str]]]


@dataclass(frozen=True)
class Query:
    index: Index
    body: dict[str, Any]
    is_reverse: bool

    def ask(self, api: Gateways, keyspace: str, limit: int, level: str) -> Rows:
        options = {"level": level, "reverse": str(self.is_reverse).lower()}
        items = api.query(keyspace, self.index.name, json.dumps(self.body), limit, **options)
        return [(it["key"], sorted(v["value"] for v in it["values"])) for it in items]

    def filter(self, contents: Contents) -> Rows:
        """A key appears once for each distinct position at which one of its values matches."""
        group = f"{self.body['group']}/" if self.index.is_per_group else ""
        found = {
            (position, key)
            for key, values in contents.items()
            for value in values
            if key.startswith(group) and (position := self._position(value))
        }
        return [(key, contents[key]) for _, key in sorted(found, reverse=self.is_reverse)]

    def _position(self, value: str) -> tuple[tuple[Any, ...], ...] | None:
        fields = [json.loads(value).get(path.split(":")[0]) for path in self.index.fields]
        equal = self.body.get("eq", [])
        if (
            None in (fields if self.index.is_sparse else fields[:1])
            or fields[: len(equal)] != equal
        ):
            return None
        if "gte" in self.body:
            bounded = fields[len(equal)]
            if bounded is None or not self.body["gte"] <= bounded < self.body["lt"]:
                return None
        return tuple(() if one is None else (one,) for one in fields)


def all_queries() -> list[Query]:
    middle = {"gte": TOTAL_MAX // 4, "lt": TOTAL_MAX // 2}
    bodies: list[tuple[Index, dict[str, Any]]] = [(BY_STATUS, {}), (BY_NOTE, {})]
    bodies += [(BY_STATUS, {"eq": [status]} | b) for status in STATUSES for b in ({}, middle)]
    bodies += [(BY_TOTAL, {"group": str(n)} | (middle if n % 2 else {})) for n in range(GROUPS)]
    return [Query(index, body, back) for index, body in bodies for back in (False, True)]


def expect_rows(what: str, found: Rows, expected: Rows) -> None:
    if found != expected:
        extra, missing = (
            [r for r in found if r not in expected],
            [r for r in expected if r not in found],
        )
        counts = f"{len(found)} rows instead of {len(expected)}"
        raise Failure(f"{what}: {counts}; unexpected: {extra[:3]}; missing: {missing[:3]}")


@dataclass
class Data:
    """The values of a keyspace. Its keys and its notes contain random markers."""

    draws: random.Random
    size: int
    is_serial: bool
    fixed: dict[str, list[str]] = field(init=False)

    def __post_init__(self) -> None:
        self.key_marker, self.note_marker = (self.draws.randbytes(6).hex() for _ in range(2))
        self.fixed = {self.key("fixed", n): [self.value()] for n in range(self.size // 2)}
        self.changing = [self.key("changing", n) for n in range(self.size // 2)]

    def key(self, use: str, number: int) -> str:
        return f"{number % GROUPS}/{self.key_marker}-{use}-{number}"

    def value(self) -> str:
        members = {
            "status": self.draws.choice(STATUSES),
            "total": self.draws.randrange(TOTAL_MAX),
            "note": f"{self.note_marker}-{self.draws.randrange(1000)}",
        }
        return json.dumps({name: v for name, v in members.items() if self.draws.random() < 0.9})


class Drill(IndexedCluster):
    def __init__(self, program: Path, folder: Path, seed: int, size: int) -> None:
        super().__init__(program, folder)
        # Each thread has its own draws.
        self.victims, self.draws = random.Random(seed), random.Random(seed + 1)
        self.data = {name: Data(self.draws, size, "serial" in of) for name, of in KEYSPACES.items()}
        self.killed: set[subprocess.Popen[bytes]] = set()
        self.queried: list[str] = []
        # The keyspace and key of each write whose outcome is unknown.
        self.in_doubt: set[tuple[str, str]] = set()
        self.seen = Counter[str]()
        self.is_quiet = Event()

    def processes(self) -> dict[str, subprocess.Popen[bytes]]:
        """Only those that have exited by themselves, since any other may be killed right now."""
        running = super().processes().items()
        return {n: p for n, p in running if p.poll() is not None and p not in self.killed}

    def crash(self, node: Node) -> None:
        self.killed.add(self.running[node])
        if (codes := self.kill([node])) != [-signal.SIGKILL]:
            raise Failure(f"{node.name} had already exited with code {codes[0]}")
        self.seen["kills"] += 1

    def data_dir(self, node: Node) -> Path:
        config = self.config(node)
        return config.parent / str(tomllib.loads(config.read_text())["node"]["data_dir"])

    def send_load(self, rate: float) -> None:
        """Writes and queries through all nodes, until `is_quiet`."""
        queries = all_queries()
        while not self.is_quiet.is_set():
            # A new client includes the nodes that have been added.
            with self.gateways(REQUEST_SECONDS) as api:
                for _ in range(WRITES_PER_QUERY + self.draws.randrange(len(self.urls))):
                    self.write_one(api, self.draws.choice(list(self.data)))
                    self.is_quiet.wait(1 / rate)
                if self.queried:
                    self.query_one(api, self.draws.choice(self.queried), self.draws.choice(queries))

    def write_one(self, api: Gateways, keyspace: str) -> None:
        data = self.data[keyspace]
        key, chance = self.draws.choice(data.changing), self.draws.random()
        path = f"{keyspace}/keys/{key}"
        try:
            if chance < 0.15:
                api.send("DELETE", path)
            elif chance < 0.4 and data.is_serial:
                api.send("PATCH", path, data.value(), create="true")
            elif chance < 0.6 and data.is_serial:
                other = self.draws.choice([one for one in data.changing if one != key])
                sets = [{"op": "set", "key": one, "value": data.value()} for one in (key, other)]
                self.in_doubt.add((keyspace, other))
                api.send(
                    "POST", f"{keyspace}/batch", json.dumps({"atomic": True, "operations": sets})
                )
                self.in_doubt.discard((keyspace, other))
            else:
                adds_sibling = chance < 0.4 and keyspace == "carts"
                api.send("PUT", path, data.value(), context="none" if adds_sibling else None)
            self.seen["writes"] += 1
        except Unavailable:
            self.seen["unavailable writes"] += 1
            self.in_doubt.add((keyspace, key))

    def query_one(self, api: Gateways, keyspace: str, query: Query) -> None:
        try:
            found = query.ask(api, keyspace, self.data[keyspace].size // 4, "LOCAL_QUORUM")
        except Unavailable:
            self.seen["unavailable queries"] += 1
            return
        if wrong := [row for row in found if not query.filter(dict([row]))]:
            raise Failure(f"{keyspace}, {query}: {wrong[0]} does not match")
        fixed = self.data[keyspace].fixed
        expect_rows(
            f"{keyspace}, {query}", [r for r in found if r[0] in fixed], query.filter(fixed)
        )
        self.seen["queries"] += 1

    def steps(self) -> Iterator[tuple[str, Callable[[], None], Node]]:
        """Each step's name, its work, and the first node to kill during it."""
        first, second, _, abroad = self.nodes
        yield "build the indexes", self.build, first
        for marker in self.markers("adopted"):
            self.expect_indexed(marker, abroad)

        [added] = self.prepare([self.new_node("eu")])
        self.open_gateways([added])
        self.start([added])
        yield "add a node", lambda: self.join(added), added

        self.crash(second)
        shutil.rmtree(self.data_dir(second))
        self.data_dir(second).mkdir()
        self.start([second])
        yield "replace a disk", self.wait_healthy, second
        yield "restore a backup", self.restore, self.victims.choice(self.nodes)
        yield "adopt a residency rule", self.adopt, abroad

    def build(self) -> None:
        for keyspace, index in product(KEYSPACES, INDEXES):
            self.repeat(*index.command(keyspace))
            if index == INDEXES[-1]:
                self.queried.append(keyspace)

    def join(self, node: Node) -> None:
        self.repeat("topology", "add", *node.spec.split("="))
        self.repeat("topology", "show", "--wait")

    def restore(self) -> None:
        repository = ("backups", "--no-encryption")
        self.repeat("backup", "create", *repository, "--location", "eu", "--level", "QUORUM")
        for copy, source in RESTORED.items():
            self.repeat("backup", "restore", *repository, "-k", source, "--as", copy)
            self.wait_served(copy)
            self.data = self.data | {copy: self.data[source]}
            self.queried.append(copy)

    def adopt(self) -> None:
        self.repeat("keyspace", "alter", "adopted", "--residency", "eu")
        show = ("keyspace", "show", "adopted")
        self.until("the rule", lambda: self.report(*show)["residency_state"] == "holds")

    def run_steps(self, rate: float) -> None:
        with ThreadPoolExecutor() as pool:
            load = pool.submit(self.send_load, rate)
            try:
                for name, work, victim in self.steps():
                    note(f"{name}; so far {dict(self.seen)}")
                    writes, step = self.seen["writes"], pool.submit(work)
                    for pause in count(PAUSE_SECONDS):
                        wait([step], self.victims.uniform(0.2, 2))
                        self.crash(victim)
                        wait([load], DOWN_SECONDS)
                        self.start([victim])
                        if wait([load], pause).done:
                            load.result()
                        if step.done():
                            break
                        victim = self.victims.choice(self.nodes)
                    step.result()
                    self.wait_healthy()
                    if self.seen["writes"] == writes:
                        raise Failure(f"no write succeeded during the step `{name}`")
                    self.expect_nothing_abroad("people")
            except BaseException:
                self.is_closed = True
                raise
            finally:
                self.is_quiet.set()
            load.result()

    def export(self, keyspace: str) -> Contents:
        rows = map(json.loads, self.atoll("export", "-k", keyspace, "--level", "ALL").splitlines())
        return {
            row["key"]: sorted(v["value"] for v in [row, *row.get("atoll", {}).get("siblings", [])])
            for row in rows
        }

    def compare_with_export(self, keyspace: str) -> None:
        # A write with an unknown outcome is in progress until a later one replaces it.
        data = self.data[keyspace]
        self.write(keyspace, {key: data.value() for of, key in self.in_doubt if of == keyspace})
        with self.gateways() as api:
            # The queries come first, because an export may repair what it reads.
            answers = [
                (query, level, query.ask(api, keyspace, self.draws.randint(20, 100), level))
                for level in ("LOCAL_QUORUM", "ALL")
                for query in all_queries()
            ]
        contents = self.export(keyspace)
        if lost := [key for key, values in data.fixed.items() if contents.get(key) != values]:
            raise Failure(f"{keyspace}: the export lacks the values of {lost[:3]}")
        for query, level, found in answers:
            expect_rows(f"{keyspace} at {level}, {query}", found, query.filter(contents))
        self.seen["queries equal to an export"] += len(answers)

    def markers(self, keyspace: str) -> tuple[str, str]:
        return self.data[keyspace].key_marker, self.data[keyspace].note_marker

    def expect_indexed(self, marker: str, node: Node) -> None:
        """Shows that the search finds a marker in an index store that has it."""
        store = self.data_dir(node) / "indexes"
        self.until(f"{marker} in {store}", lambda: files_with(marker, store))

    def expect_nothing_abroad(self, keyspace: str) -> None:
        for node, marker in product(self.nodes, self.markers(keyspace)):
            places = (self.data_dir(node), self.config(node).parent, self.log(node.name))
            if node.dc == "us" and (found := files_with(marker, *places)):
                raise Failure(f"{marker} of the keyspace `{keyspace}` is in {found}")


def files_with(marker: str, *places: Path) -> set[Path]:
    found = set()
    for path in {path for place in places for path in (place, *place.rglob("*")) if path.is_file()}:
        # A running node deletes files.
        with suppress(FileNotFoundError):
            if marker.encode() in path.read_bytes():
                found.add(path)
    return found


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("atoll", type=Path, help="the program")
    parser.add_argument(
        "--values", type=int, default=400, help="per keyspace; default: %(default)s"
    )
    parser.add_argument("--rate", type=float, default=20, help="writes per second; default: 20")
    parser.add_argument("--seed", type=int, default=random.randrange(2**32), help="default: random")
    args = parser.parse_args()
    if args.values < 100 or not args.rate >= 1:
        parser.error("the minimums are --values 100 and --rate 1")
    print(f"--seed {args.seed}", flush=True)
    with workspace() as folder, closing(Drill(args.atoll, folder, args.seed, args.values)) as drill:
        drill.launch({"eu": 3, "us": 1})
        for name, data in drill.data.items():
            drill.create_keyspace(name, *KEYSPACES[name].split())
            drill.write(name, {key: value for key, [value] in data.fixed.items()})
            drill.write(name, {key: data.value() for key in data.changing})
        drill.run_steps(args.rate)
        drill.wait_healthy()
        for name in drill.data:
            drill.compare_with_export(name)
        for name in ("people", "adopted"):
            for marker in drill.markers(name):
                drill.expect_indexed(marker, drill.nodes[0])
            drill.expect_nothing_abroad(name)
        if not drill.seen["queries"]:
            raise Failure("no query succeeded during the run")
        print(", ".join(f"{number} {what}" for what, number in sorted(drill.seen.items())))


if __name__ == "__main__":
    main()
