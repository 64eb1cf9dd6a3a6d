#!/usr/bin/env python3
"""Compares random queries with those of PostgreSQL on the same JSON values.

PostgreSQL parses the values and the operands, and filters and sorts them by itself. Atoll has four
nodes and three replicas, and each page is read from another node. Half of the values exist before
the indexes do. The others are written afterwards, along with overwrites and deletes.
"""

import argparse
import base64
import json
import os
import random
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import dataclass
from itertools import batched, chain, islice
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "benches"))

from clusters import Failure, note
from http_api import Gateways
from indexed_cluster import Index, IndexedCluster, workspace
from postgres import Postgres, literal, programs

KINDS = ("serial", "siblings", "lww")
GROUPS = ("7", "70", "order:1", "order:é", "order:😀", "Ω")
INDEXES = (
    Index("name", ("name:string",)),
    Index("amount", ("amount:number",)),
    Index("blob", ("blob:bytes",)),
    Index("two", ("paid:boolean", "amount:number")),
    Index("nested", ("address/city:string", "/a~1b~0:number", "name:string")),
    Index("four", ("a~1b~0:number", "paid:boolean", "blob:bytes", "amount:number")),
    Index("sparse", ("address/city:string", "amount:number", "paid:boolean"), is_sparse=True),
    Index("prefixed", ("name:string", "blob:bytes"), key_prefix="order:"),
    Index("grouped", ("amount:number", "name:string"), is_per_group=True),
    Index("everything", ("paid:boolean", "name:string"), "order:", True, True),
)
OPERAND_BYTES_MAX = 1024
# U+FFFD sorts before the emoji in UTF-8, but after it in UTF-16. jsonb cannot store U+0000.
LETTERS = "aAbz09 '\"\\/%_\x01\n\x7fße\u0301éÿΩя中\ufffd😀\U0010ffff"
# Neighbours that 64-bit integers and floating point confuse, and several spellings of one number.
NUMBERS = """0 -0 0.0 0e9 1 1.0 10e-1 0.1E+1 -1 -1.00 0.1 0.10000000000000000001 0.3
    0.30000000000000004 9007199254740992 9007199254740993 -9007199254740993 9223372036854775807
    9223372036854775808 18446744073709551615 18446744073709551616 1e125 1e126 1e127 1e128 1e-127
    1e-128 1e-129 1e-130 -1e126 -1e127 -1e-128 -1e-129 1e400 -1e400 1e-400 -1e-400"""
WRONG_TYPES = ("null", "[]", '["a"]', "[1]", "{}", '{"a":1}', "true", "7", '"7"', '"true"', '"x!"')
# The documented meaning of each field type. Anything else is NULL.
FUNCTIONS = r"""
CREATE FUNCTION as_string(j jsonb) RETURNS text IMMUTABLE
  RETURN CASE WHEN jsonb_typeof(j) = 'string' THEN j #>> '{}' END;
CREATE FUNCTION as_number(j jsonb) RETURNS numeric IMMUTABLE
  RETURN CASE WHEN jsonb_typeof(j) = 'number' OR as_string(j) ~ '^-?\d+(\.\d+)?([eE][-+]?\d+)?$'
    THEN (j #>> '{}')::numeric END;
CREATE FUNCTION as_boolean(j jsonb) RETURNS boolean IMMUTABLE
  RETURN CASE WHEN jsonb_typeof(j) = 'boolean' THEN j::boolean END;
CREATE FUNCTION as_bytes(j jsonb) RETURNS bytea IMMUTABLE
  RETURN CASE WHEN as_string(j) ~ '^[A-Za-z0-9+/]*={0,2}$' AND length(as_string(j)) % 4 = 0
    THEN decode(as_string(j), 'base64') END;
"""
COMPARISONS = {"gt": ">", "gte": ">=", "lt": "<", "lte": "<="}
MISMATCHES_MAX = 10
CLIENTS = 8
QUERIES_PER_CLIENT = 50

# Keys, each with its values.
type Rows = list[tuple[str, list[str]]]


@dataclass(frozen=True)
class Query:
    """One query in both languages. `rows` is the most that are read, in pages of `limit`."""

    keyspace: str
    index: Index
    body: str
    sql: str
    level: str
    is_reverse: bool
    limit: int
    rows: int


class Draws(random.Random):
    """Random values and queries. Scalars are JSON text, so that Python rounds no number."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        # Fields come from pools, so that there are ties, and operands often equal a field.
        self.pools = {
            "/name": [self.scalar("string") for _ in range(120)],
            "/amount": NUMBERS.split() + [self.scalar("number") for _ in range(120)],
            "/blob": [self.scalar("bytes") for _ in range(60)],
            "/paid": ["true", "false"],
            "/address/city": [self.scalar("string") for _ in range(6)],
            "/a~1b~0": ["-2", "0", "1", "1.0", '"1e0"', "2.5"],
        }
        # The order among fields that are equal up to the cut is undefined, so these differ before.
        self.pools["/name"] += [f'"{first}{"x" * OPERAND_BYTES_MAX}"' for first in "abz"]

    def scalar(self, kind: str) -> str:
        match kind:
            case "string":
                text = "".join(self.choices(LETTERS, k=self.randrange(5)))
                return json.dumps(text, ensure_ascii=self.random() < 0.5)
            case "bytes":
                data = bytes(self.choices(b"\x00\x01\x02a\x7f\x80\xfe\xff", k=self.randrange(5)))
                return f'"{base64.b64encode(data).decode()}"'
            case "boolean":
                return self.choice(["true", "false"])
        whole = self.randrange(10 ** self.choice([1, 2, 3, 19, 40]))
        fraction = self.choice(["", "", ".5", ".50", f".{self.randrange(10**25):025}"])
        exponent = self.choice(["", "", "", "e2", "E-3", f"e{self.randint(-300, 300):+}"])
        number = f"{self.choice(['', '-'])}{whole}{fraction}{exponent}"
        return f'"{number}"' if self.random() < 0.15 else number

    def key(self, number: int) -> str:
        return f"{self.choice(GROUPS)}/{self.choice(['', 'a', 'é', '中', '😀'])}{number}"

    def value(self) -> str:
        """Usually an object, in which any field may be absent, repeated or of another type."""
        if self.random() < 0.03:
            return self.choice(["7", "null", '[{"name":"a"}]', "plain text", '{"name":"a"'])

        def field(path: str) -> str:
            return self.choice(WRONG_TYPES if self.random() < 0.08 else self.pools[path])

        names = ["name", "amount", "blob", "paid"]
        members = [(name, field(f"/{name}")) for name in [*names, self.choice(names)]]
        members.append(("a/b~", field("/a~1b~0")))
        members.append(("address", f'{{"name":"inner","city":{field("/address/city")}}}'))
        members = [member for member in members if self.random() < 0.88]
        self.shuffle(members)
        return "{" + self.choice([",", " ,\n"]).join(f'"{n}": {v}' for n, v in members) + "}"

    def operand(self, field: str) -> str:
        path, kind = field.split(":")
        pool = self.pools["/" + path.removeprefix("/")]
        text = self.choice(pool) if self.random() < 0.85 else self.scalar(kind)
        return text if len(text) <= OPERAND_BYTES_MAX else text[: 1 + OPERAND_BYTES_MAX] + '"'

    def prefix(self, field: str) -> str:
        text = json.loads(self.operand(field))
        if field.endswith(":string"):
            return json.dumps(text[: self.choice([0, 1, 1, 2, len(text)])])
        return f'"{base64.b64encode(base64.b64decode(text)[: self.randrange(4)]).decode()}"'

    def query(self) -> Query:
        index = self.choice(INDEXES)
        kinds = [field.split(":")[1] for field in index.fields]
        members, conditions = {}, ["true"]

        def constant(column: int, operand: str) -> str:
            return f"as_{kinds[column]}({literal(operand)})"

        if index.is_per_group:
            group = self.choice([*GROUPS, *GROUPS[2:5], "order:none"])
            members["group"] = json.dumps(group + self.choice(["", "/"]))
            conditions.append(f"split_part(key, '/', 1) = {literal(group)}")
        fixed = min(self.randint(0, len(kinds)), self.randint(0, 4))
        equal = [self.operand(field) for field in index.fields[:fixed]]
        members["eq"] = f"[{','.join(equal)}]"
        conditions += [f"f{n} = {constant(n, operand)}" for n, operand in enumerate(equal)]
        if fixed < len(kinds) and kinds[fixed] in ("string", "bytes") and self.random() < 0.25:
            members["prefix"] = self.prefix(index.fields[fixed])
            start = constant(fixed, members["prefix"])
            conditions.append(f"substring(f{fixed} FOR length({start})) = {start}")
        elif fixed < len(kinds):
            for name in filter(None, map(self.choice, [("gt", "gte", ""), ("lt", "lte", "")])):
                members[name] = self.operand(index.fields[fixed])
                conditions.append(f"f{fixed} {COMPARISONS[name]} {constant(fixed, members[name])}")
        is_reverse = self.random() < 0.5
        direction = "DESC NULLS LAST" if is_reverse else "ASC NULLS FIRST"
        order = ", ".join(
            f"{c} {direction}" for c in [*(f"f{n}" for n in range(len(kinds))), "key"]
        )
        limit = self.choice([1, 2, 3, 5, 8, 13])
        rows = limit * self.randint(1, 4)
        if self.random() < 0.02:
            limit, rows = self.randint(30, 300), sys.maxsize
        select = f"SELECT key FROM {index.name} WHERE {' AND '.join(conditions)} ORDER BY {order}"
        sql = f"SELECT to_json(array({select} LIMIT {rows}));"
        body = "{" + ",".join(f'"{name}":{text}' for name, text in members.items()) + "}"
        level = self.choice(["ONE", "QUORUM", "QUORUM", "ALL"])
        return Query(self.choice(KINDS), index, body, sql, level, is_reverse, limit, rows)


def fill_atoll(cluster: IndexedCluster, draws: Draws, count: int) -> dict[str, str]:
    """Gives each keyspace the same values and indexes, and returns the final values."""
    keys = [draws.key(number) for number in range(count)]
    early = {key: draws.value() for key in keys[: count // 2]}
    late: dict[str, str | None] = {key: draws.value() for key in keys[count // 3 :]}
    late |= dict.fromkeys(keys[: count // 10])
    for kind in KINDS:
        cluster.create_keyspace(kind, "--kind", kind)
        cluster.write(kind, early)
        with ThreadPoolExecutor(len(INDEXES)) as pool:
            for created in [pool.submit(cluster.repeat, *index.command(kind)) for index in INDEXES]:
                created.result()
        cluster.write(kind, late)
    return {key: value for key, value in (early | late).items() if value is not None}


def fill_postgres(postgres: Postgres, values: dict[str, str]) -> None:
    """Creates a table for each index, with the keys that it covers and their fields."""
    rows = ",".join(f"({literal(key)}, {literal(value)})" for key, value in values.items())
    script = f"""{FUNCTIONS}
        CREATE FUNCTION parsed(value text) RETURNS jsonb LANGUAGE plpgsql AS $$ BEGIN
          RETURN value::jsonb; EXCEPTION WHEN invalid_text_representation THEN RETURN NULL; END $$;
        CREATE TABLE docs AS
          SELECT key COLLATE "C", parsed(value) AS doc FROM (VALUES {rows}) AS given (key, value);"""
    for index in INDEXES:
        columns = []
        for n, field in enumerate(index.fields):
            path, kind = field.removeprefix("/").split(":")
            names = (name.replace("~1", "/").replace("~0", "~") for name in path.split("/"))
            collation = 'COLLATE "C"' if kind == "string" else ""
            columns.append(f"as_{kind}(doc->{'->'.join(map(literal, names))}) {collation} AS f{n}")
        required = range(len(columns) if index.is_sparse else 1)
        script += f"""CREATE TABLE {index.name} AS
            SELECT * FROM (SELECT key, {", ".join(columns)} FROM docs) AS fields
            WHERE starts_with(key, {literal(index.key_prefix)})
            AND {" AND ".join(f"f{n} IS NOT NULL" for n in required)};"""
    postgres.sql(script)


def answers(cluster: IndexedCluster, queries: Sequence[Query]) -> Iterator[tuple[Rows, int]]:
    """Atoll's rows for each query, and the number of their pages."""

    def ask(batch: Sequence[Query]) -> list[tuple[Rows, int]]:
        with cluster.gateways() as api:
            return [answer(api, query) for query in batch]

    with ThreadPoolExecutor(CLIENTS) as pool:
        batches = batched(queries, QUERIES_PER_CLIENT, strict=False)
        yield from chain.from_iterable(pool.map(ask, batches, buffersize=CLIENTS))


def answer(api: Gateways, query: Query) -> tuple[Rows, int]:
    before, options = api.requests, {"level": query.level, "reverse": str(query.is_reverse).lower()}
    items = api.query(query.keyspace, query.index.name, query.body, query.limit, **options)
    rows = [(it["key"], [v["value"] for v in it["values"]]) for it in islice(items, query.rows)]
    return rows, api.requests - before


def compare(
    cluster: IndexedCluster, postgres: Postgres, queries: list[Query], values: dict[str, str]
) -> None:
    lines = postgres.sql("\n".join(query.sql for query in queries)).split("\n")
    results = zip(queries, lines, answers(cluster, queries), strict=True)
    seen = Counter[str]()
    for number, (query, line, (found, pages)) in enumerate(results, 1):
        expected = [(key, [values[key]]) for key in json.loads(line)]
        if found != expected:
            seen["differ"] += 1
            at = next(n for n in range(len(found) + 1) if found[n : n + 1] != expected[n : n + 1])
            print(f"query {number} differs at row {at}: {query}")
            print(
                f"  Atoll:      {found[at : at + 2]}\n  PostgreSQL: {expected[at : at + 2]}",
                flush=True,
            )
            if seen["differ"] == MISMATCHES_MAX:
                break
        seen.update(rows=len(found), pages=pages, empty=not found, reverse=query.is_reverse)
        seen.update(paged=len(found) > query.limit, ended=len(found) < query.rows)
        if number % 1000 == 0:
            note(f"{number} queries")
    if seen["differ"]:
        raise Failure(f"{seen['differ']} of the first {number} queries differ")
    if 2 * seen["empty"] > len(queries) or not seen["paged"]:
        raise Failure(f"the queries have found too little to compare: {seen}")
    print(
        f"{len(queries)} queries equal those of PostgreSQL {postgres.sql('SHOW server_version')}: "
        f"{seen['rows']} rows in {seen['pages']} pages; {seen['reverse']} in reverse, "
        f"{seen['paged']} of several pages, {seen['ended']} to their end, {seen['empty']} empty"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("atoll", type=Path, help="the program")
    parser.add_argument("--queries", type=int, default=10_000, help="default: %(default)s")
    parser.add_argument("--values", type=int, default=1000, help="default: %(default)s")
    parser.add_argument("--seed", type=int, default=random.randrange(2**32), help="default: random")
    args = parser.parse_args()
    if min(args.queries, args.values) < 100:
        parser.error("the minimum of --queries and --values is 100")
    if not programs():
        skip = str(ROOT / ".ci/skip")
        os.execv(skip, [skip, "the comparison of queries", "it needs PostgreSQL's server"])
    print(f"--seed {args.seed}", flush=True)
    draws = Draws(args.seed)
    with workspace() as folder, ExitStack() as stack:
        postgres = Postgres(stack, "fsync=off")
        cluster = stack.enter_context(closing(IndexedCluster(args.atoll, folder)))
        cluster.launch({"eu": 4})
        values = fill_atoll(cluster, draws, args.values)
        fill_postgres(postgres, values)
        note(f"{len(values)} values are indexed")
        queries = [draws.query() for _ in range(args.queries)]
        compare(cluster, postgres, queries, values)


if __name__ == "__main__":
    main()
