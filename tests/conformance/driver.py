"""The Python driver of the conformance suite."""

import json
import sys
from collections.abc import Callable
from decimal import Decimal
from functools import partial
from types import SimpleNamespace
from typing import Any

import atoll

Opener = Callable[[str], atoll.Keyspace]


class AbortedError(Exception):
    pass


KINDS = {
    AbortedError: "aborted",
    atoll.DecodeError: "codec",
    atoll.SiblingsError: "siblings",
    atoll.ConflictError: "conflict",
    atoll.WrongTypeError: "wrong-type",
    atoll.KeyNotFoundError: "key-not-found",
    atoll.PatchFailedError: "patch-failed",
    atoll.ConditionFailedError: "condition",
    atoll.UnknownOutcomeError: "unknown",
    atoll.QuotaExceededError: "quota-exceeded",
    atoll.StaleContextError: "stale-context",
    atoll.IndexNotFoundError: "index-not-found",
    atoll.InvalidError: "invalid",
    Exception: "other",
}


def show(result: object) -> str:
    match result:
        case Exception():
            return next(kind for error, kind in KINDS.items() if isinstance(result, error))
        case atoll.Written():
            return "written"
        case tuple():
            return "=".join(map(show, result))
        case bytes():
            return result.decode("latin-1")
        case float():
            return f"{result:g}"
    return result if isinstance(result, str) else json.dumps(result)


def number(text: str) -> int | None:
    return int(text) if text else None


def condition(text: str) -> dict[str, Any]:
    if text.isdigit():
        return {"if_version": int(text)}
    return {f"if_{text}": True} if text else {}


def read(keys: atoll.Keyspace, key: bytes) -> list[object]:
    found = keys.get_typed(key)
    expiry = max((value.expires_at or 0 for value in found.values), default=0)
    results = [found.version or 0, found.context, int(expiry)]
    for value in found.values:
        data = [value.data] if value.type == "string" else value.data
        results += data.items() if isinstance(data, dict) else data
    return results


def decide(r: SimpleNamespace, lists: list[list[str]]) -> Any:
    if r.mode == "fail":
        raise AbortedError
    return {"keep": atoll.KEEP, "delete": atoll.DELETE, "": sorted({r.value}.union(*lists))}[r.mode]


def batch(keys: atoll.Keyspace, key: str, amount: int) -> list[object]:
    operations = [
        atoll.Set(key, "1", if_absent=True),
        atoll.Add(key + "sum", amount),
        atoll.Get(key + "text"),
        atoll.EditMap(key + "map", add={"n": amount}),
    ]
    try:
        results = keys.batch(operations)
    except atoll.BatchError as error:
        results = error.results
    return [results[0], results[1].sum, results[2].single(), results[3].sums[b"n"]]


def operation(text: str, open_keyspace: Opener) -> atoll.Operation:
    other, _, text = text.rpartition("!")
    place = {"keyspace": open_keyspace(other) if other else None}
    op, name, guard, value = [*text.split(",", 3), "", ""][:4]
    key = name.encode("latin-1")
    match op:
        case "get":
            return atoll.Get(key, **place)
        case "set":
            return atoll.Set(key, value.encode("latin-1"), **condition(guard), **place)
        case "patch":
            return atoll.Patch(key, value, **condition(guard), **place)
        case "add":
            return atoll.Add(key, int(value), at_least=number(guard), **place)
    return {"delete": atoll.Delete, "check": atoll.Check}[op](key, **condition(guard), **place)


def outcome(result: object) -> object:
    match result:
        case atoll.Versions():
            return result.single() if result else "missing"
        case atoll.Written():
            return result.version
        case atoll.Added():
            return result.sum
    return "done"


def transact(keys: atoll.Keyspace, r: SimpleNamespace) -> list[object]:
    rounds = 0

    def run(tx: atoll.CodecTransaction[Any]) -> list[object]:
        nonlocal rounds
        rounds += 1
        step = tx.get(r.key) or 0
        if r.value and rounds == 1:
            keys.set(r.key, r.value)
        total = tx.get(r.key + "sum") or 0
        if r.mode != "keep":
            tx.set(r.key + "sum", total + step)
        if r.mode == "fail" and step == 1:
            raise AbortedError
        return [step, tx.get(r.key + "sum") or 0, rounds]

    return keys.with_codec(atoll.JSON).transact(run)


def steps(keys: atoll.Keyspace, r: SimpleNamespace, open_keyspace: Opener) -> list[object]:
    rounds = 0

    def run(own: atoll.Transaction) -> list[object]:
        nonlocal rounds
        rounds += 1
        found: list[object] = []
        for other, _, text in (step.rpartition("!") for step in r.operations.split(";")):
            tx = own.keyspace(open_keyspace(other)) if other else own
            op, key, *rest = text.split(",")
            if op == "get":
                found += [value or "missing" for value in tx.get_many([key, *rest])]
            elif op == "set":
                tx.set(key, rest[1])
            elif op == "delete":
                tx.delete(key)
            else:
                tx.add(key, int(rest[1]), at_least=number(rest[0]))
        if r.value and rounds == 1:
            keys.set(r.key, r.value)
        return [*found, rounds]

    return keys.transact(run)


def operand(kind: str, text: str) -> object:
    data = text.encode("latin-1")
    if kind in ("number", "boolean"):
        return json.loads(data, parse_float=Decimal)
    return data if kind == "bytes" else data.decode()


def query(keys: atoll.Keyspace, r: SimpleNamespace) -> list[object]:
    options: dict[str, Any] = {"eq": [], "group": r.key or None, "reverse": r.mode == "reverse"}
    for name, kind, text in (bound.split(",") for bound in r.operations.split(";") if bound):
        options[name] = (
            [*options["eq"], operand(kind, text)] if name == "eq" else operand(kind, text)
        )
    if r.op == "query":
        items = keys.query(r.field, page_size=2, limit=number(r.max), **options)
        return [(key, versions.single()) for key, versions in items]
    page = keys.query_page(r.field, page_size=2, cursor=r.cursor or None, **options)
    return [page.cursor or "", *(item.key for item in page.items)]


def patch(keys: atoll.Keyspace, r: SimpleNamespace) -> list[object]:
    document = r.value if r.mode == "text" else json.loads(r.value, parse_float=Decimal)
    change = atoll.Patch(r.key, document, create=r.mode == "create", **condition(r.condition))
    patched = keys.batch([change])[0] if r.mode == "batch" else keys.apply(change)
    return [patched.version or 0, patched.value]


def execute(open_keyspace: Opener, r: SimpleNamespace) -> list[object]:
    keys = open_keyspace(r.keyspace)
    key, value, field = (text.encode("latin-1") for text in (r.key, r.value, r.field))
    match r.op:
        case "new-id":
            return [str(atoll.request_id())]
        case "read":
            return read(keys, key)
        case "get":
            rule = "".join if r.mode == "join" else r.mode or "raise"
            return [keys.with_codec(atoll.TEXT, siblings=rule).get(key)]
        case "set":
            keys.set(key, value, ttl=number(r.ttl), **condition(r.condition))
        case "put":
            keys.put(key, value, context=r.context)
        case "delete":
            keys.delete(key, **condition(r.condition))
        case "touch":
            keys.touch(key, int(r.ttl))
        case "update":
            lists = keys.with_codec(atoll.JSON, siblings="newest")
            updated = lists.try_update(
                key,
                lambda found: decide(r, found),
                ttl=number(r.ttl),
                keep_ttl="keep" in r.expiry,
                remove_ttl="remove" in r.expiry,
            )
            return [updated.changed]
        case "add":
            add = atoll.Add(key, int(value), at_most=number(r.max), once=r.once or None)
            added = keys.apply(add)
            return [added.sum, added.repeated]
        case "edit-map":
            return [keys.edit_map(key, add={field: int(value)}, renew_ttl=number(r.renew))[field]]
        case "edit-set":
            keys.edit_set(key, insert=[field])
        case "remove":
            keys.edit_set(key, remove=[field])
        case "edit-zset":
            keys.edit_sorted_set(key, set={field: int(value)})
        case "top":
            return keys.top(key, 2)
        case "batch":
            return batch(keys, r.key, int(value))
        case "check":
            keys.check(key, **condition(r.condition))
        case "atomic":
            operations = [
                operation(text, open_keyspace) for text in r.operations.split(";") if text
            ]
            results = keys.batch(operations, atomic=r.mode != "plain", once=r.once or None)
            return list(map(outcome, results))
        case "transact":
            return transact(keys, r)
        case "steps":
            return steps(keys, r, open_keyspace)
        case "query" | "query-page":
            return query(keys, r)
        case "patch":
            return patch(keys, r)
        case "scan":
            return list(keys.keys(key, page_size=2, reverse=r.mode == "reverse"))
        case "page":
            page = keys.scan_page(key, page_size=2, cursor=r.cursor or None)
            return [page.cursor or "", *(item.key for item in page.items)]
        case "changes":
            pages = keys.changes(key, cursor=r.cursor or None, from_start=True).pages()
            page = next(page for page in pages if page.states)
            return [page.cursor, *((state.key, not state.deleted) for state in page.states)]
        case lookup:
            return [getattr(keys, lookup)(key, field)]
    return []


def answer(client: atoll.Client, r: SimpleNamespace) -> dict[str, object]:
    scope = client.session(None if r.session == "new" else r.session) if r.session else client
    try:
        results = execute(partial(scope.keyspace, level=r.level, timeout=int(r.timeout)), r)
    except (atoll.AtollError, AbortedError) as error:
        applied = getattr(error, "may_have_applied", False)
        reply = {"error": show(error), "may_have_applied": applied, "detail": str(error)}
        return reply | {"operation": getattr(error, "operation", None)}
    results.append(scope.token if r.session else None)
    return {"ok": [show(result) for result in results if result is not None]}


if __name__ == "__main__":
    for line in sys.stdin:
        request = SimpleNamespace(**json.loads(line))
        if request.op == "connect":
            client, reply = atoll.connect(request.profile), {"ok": []}
        else:
            reply = answer(client, request)
        print(json.dumps(reply), flush=True)
