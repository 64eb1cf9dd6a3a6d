"""What every SDK must do. The scenarios run in this order, and the last one kills a node."""

import http.client
import json
import signal
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from decimal import Decimal
from functools import partial

import nginx
from nodes import KINDS, Cluster, eventually
from relays import MARK
from sdks import Failure, Sdk, at_once

Scenario = Callable[[Cluster, list[Sdk]], None]
SCENARIOS: dict[str, Scenario] = {}

ALL_BYTES = bytes(range(256)).decode("latin-1")
# The first integer that a float cannot hold.
LARGE = 2**53 + 1
# A float rounds it to 0.1.
FINE = "0.10000000000000001"
HOUR = 3600


def together(scenario: Scenario) -> None:
    SCENARIOS[scenario.__name__] = scenario


def each(scenario: Callable[[Sdk, str], None]) -> None:
    """Each SDK gets a key of its own, which is also the prefix of a group."""
    name = scenario.__name__
    SCENARIOS[name] = lambda _, sdks: at_once(sdks, lambda s: scenario(s, f"{s.name}:{name}/"))


class Read:
    def __init__(self, sdk: Sdk, keyspace: str, key: str) -> None:
        self.version, self.context, expiry, *values = sdk("read", keyspace, key)
        self.expiry, self.values = int(expiry), sorted(values)


@together
def keys_and_values_are_any_bytes_in_every_sdk(_: Cluster, sdks: list[Sdk]) -> None:
    for writer in sdks:
        for key, value in {ALL_BYTES: ALL_BYTES, "..": "", "a+b %2F\xc3\xa9": "x"}.items():
            writer("set", "siblings", key, value=value)
            for reader in sdks:
                reader.expect(Read(reader, "siblings", key).values, [value])
            writer("delete", "siblings", key)
            writer.expect(writer("get", "siblings", key), [])


@each
def bad_input_is_refused(sdk: Sdk, key: str) -> None:
    sdk.fails("invalid", "set", "siblings", "", value="x")
    sdk.fails("invalid", "set", "missing", key, value="x")
    sdk.fails("invalid", "set", "siblings", key, value="x" * 20_000)
    sdk.fails("invalid", "set", "siblings", key, value="x", condition="absent")
    sdk.expect(sdk("get", "siblings", key), [])


@each
def siblings_follow_the_rule_and_the_context(sdk: Sdk, key: str) -> None:
    context = Read(sdk, "siblings", key).context
    for value in ("older", "newer"):
        sdk("put", "siblings", key, value=value, context=context)
    sdk.fails("siblings", "get", "siblings", key)
    sdk.expect(sdk("get", "siblings", key, mode="newest"), ["newer"])
    sdk.expect(sdk("get", "siblings", key, mode="join"), ["oldernewer"])
    both = Read(sdk, "siblings", key).context
    sdk("put", "siblings", key, value="unseen", context=context)
    sdk("put", "siblings", key, value="merged", context=both)
    sdk.expect(Read(sdk, "siblings", key).values, ["merged", "unseen"])


@each
def conditions_are_enforced(sdk: Sdk, key: str) -> None:
    sdk.fails("condition", "set", "serial", key, value="a", condition="present")
    sdk("set", "serial", key, value="a", condition="absent")
    sdk.fails("condition", "set", "serial", key, value="b", condition="absent")
    version = Read(sdk, "serial", key).version
    sdk("set", "serial", key, value="c", condition=version)
    sdk.fails("condition", "delete", "serial", key, condition=version)
    sdk.expect(sdk("get", "serial", key), ["c"])
    sdk("delete", "serial", key, condition="present")
    sdk.expect(sdk("get", "serial", key), [])


@each
def a_context_protects_a_serial_key(sdk: Sdk, key: str) -> None:
    # The first read finds an unwritten key, the second a value, and the third a deletion.
    for _ in range(2):
        for value in ("created", "replaced"):
            context = Read(sdk, "serial", key).context
            sdk("put", "serial", key, value=value, context=context)
            sdk.fails("stale-context", "put", "serial", key, value="late", context=context)
            sdk.expect(sdk("get", "serial", key), [value])
        sdk("delete", "serial", key)


@each
def an_update_writes_keeps_fails_or_deletes(sdk: Sdk, key: str) -> None:
    for kind in KINDS:
        sdk.expect(sdk("update", kind, key, value="a"), ["true"])
        sdk.expect(sdk("update", kind, key, mode="keep", level="LOCAL_QUORUM"), ["false"])
        sdk.fails("aborted", "update", kind, key, mode="fail")
        sdk.expect(sdk("get", kind, key), ['["a"]'])
        sdk.expect(sdk("update", kind, key, mode="delete"), ["true"])
        sdk.expect(sdk("get", kind, key), [])
        sdk("set", kind, key, value="not JSON")
        sdk.fails("codec", "update", kind, key, value="a")
        sdk.expect(sdk("get", kind, key), ["not JSON"])


@each
def an_update_sees_every_sibling_despite_the_rule(sdk: Sdk, key: str) -> None:
    context = Read(sdk, "siblings", key).context
    for value in ('["a"]', '["b"]'):
        sdk("put", "siblings", key, value=value, context=context)
    sdk("update", "siblings", key, value="c")
    sdk.expect(json.loads(*sdk("get", "siblings", key)), ["a", "b", "c"])


@together
def concurrent_updates_lose_nothing(_: Cluster, sdks: list[Sdk]) -> None:
    def insert(kind: str, sdk: Sdk) -> None:
        for number in range(5):
            try:
                sdk("update", kind, "tags", value=f"{sdk.name}{number}")
            except Failure as failure:
                if (kind, failure.kind, failure.may_have_applied) != ("siblings", "conflict", True):
                    raise

    for kind in ("siblings", "serial"):
        at_once(sdks, partial(insert, kind))
        tags = {tag for value in Read(sdks[0], kind, "tags").values for tag in json.loads(value)}
        assert len(tags) == 5 * len(sdks), tags


@each
def a_ttl_is_kept_and_extended(sdk: Sdk, key: str) -> None:
    sdk("set", "siblings", key, value="[]", ttl=HOUR)
    first = Read(sdk, "siblings", key).expiry
    sdk("update", "siblings", key, value="a")
    sdk.expect(round((Read(sdk, "siblings", key).expiry - first) / HOUR), 0)
    sdk("touch", "siblings", key, ttl=9000 * HOUR)
    sdk.expect(round((Read(sdk, "siblings", key).expiry - first) / HOUR), 8999)


def expiry_after_update(sdk: Sdk, keyspace: str, key: str, **options: object) -> int:
    """Return the Unix time at which the result expires, or 0 if it is permanent."""
    sdk.expect(sdk("update", keyspace, key, value="a", **options), ["true"])
    return Read(sdk, keyspace, key).expiry


@each
def an_update_keeps_the_expiry_unless_it_has_a_ttl_or_removes_it(sdk: Sdk, key: str) -> None:
    for kind in KINDS:
        update = partial(expiry_after_update, sdk, kind, key)
        first = update(ttl=HOUR, expiry="keep")
        sdk.expect((first > 0, update(), update(ttl=9 * HOUR, expiry="keep")), (True, first, first))
        sdk.expect(round((update(ttl=9 * HOUR) - first) / HOUR), 8)
        sdk.fails("invalid", "update", kind, key, value="a", expiry="remove", ttl=HOUR)
        sdk.fails("invalid", "update", kind, key, value="a", expiry="keep,remove")
        sdk.expect((update(expiry="remove"), update()), (0, 0))


@together
def an_update_renews_a_default_ttl(cluster: Cluster, sdks: list[Sdk]) -> None:
    def check(keyspace: str, sdk: Sdk) -> None:
        update = partial(expiry_after_update, sdk, keyspace, sdk.name)
        first = update(ttl=HOUR)
        sdk.expect(update(expiry="keep"), first)
        sdk.expect(round((update() - first) / HOUR), 8)
        sdk.expect(update(expiry="remove"), 0)

    for kind in KINDS:
        cluster.create_keyspace(kind, f"expiring-{kind}", "--ttl 9h")
        at_once(sdks, partial(check, f"expiring-{kind}"))


@each
def integers_are_exact(sdk: Sdk, key: str) -> None:
    for kind in ("merged", "serial"):
        sdk.expect(sdk("add", kind, key, value=LARGE), [str(LARGE), "false"])
        sdk.expect(sdk("edit-map", kind, key + "m", field="\xff", value=-LARGE), [str(-LARGE)])
    sdk.fails("condition", "add", "serial", key, value=1, max=LARGE)
    sdk.expect(sdk("add", "serial", key, value=2**63 - 1 - LARGE)[0], str(2**63 - 1))


@each
def a_request_id_counts_once_or_is_refused(sdk: Sdk, key: str) -> None:
    [once] = sdk("new-id", "merged")
    sdk.expect(sdk("add", "merged", key, value=2, once=once), ["2", "false"])
    sdk.expect(sdk("add", "merged", key, value=2, once=once), ["2", "true"])
    sdk.fails("invalid", "add", "serial", key, value=2, once=once)


def create_collections(sdk: Sdk, key: str) -> None:
    sdk("edit-map", "merged", key + "map", field="\xff", value=2)
    for member, score in {"ada": 9, "bob": 3, "\xfe": 5}.items():
        sdk("edit-set", "merged", key + "set", field=member)
        sdk("edit-zset", "merged", key + "zset", field=member, value=score)


@each
def collections_are_edited_and_read(sdk: Sdk, key: str) -> None:
    create_collections(sdk, key)
    sdk("remove", "merged", key + "set", field="bob")
    sdk.expect(Read(sdk, "merged", key + "map").values, ["\xff=2"])
    sdk.expect(Read(sdk, "merged", key + "set").values, ["ada", "\xfe"])
    sdk.expect(Read(sdk, "merged", key + "zset").values, ["ada=9", "bob=3", "\xfe=5"])
    sdk.fails("wrong-type", "edit-set", "merged", key + "map", field="a")
    sdk.fails("wrong-type", "get", "merged", key + "map")


@each
def parts_of_collections_are_read_alone(sdk: Sdk, key: str) -> None:
    create_collections(sdk, key)
    for op, name, field, found, missing in [
        ("field", "map", "\xff", ["2"], []),
        ("contains", "set", "\xfe", ["true"], ["false"]),
        ("score", "zset", "bob", ["3"], []),
        ("rank", "zset", "ada", ["0"], []),
        ("top", "zset", "", ["ada=9", "\xfe=5"], []),
    ]:
        sdk.expect(sdk(op, "merged", key + name, field=field), found)
        sdk.expect(sdk(op, "merged", key + "missing", field=field), missing)
    sdk.fails("wrong-type", "field", "merged", key + "set", field="a")


@each
def edits_and_touches_renew_the_ttl_of_a_collection(sdk: Sdk, key: str) -> None:
    sdk("edit-map", "merged", key, field="a", value=1, renew=HOUR)
    first = Read(sdk, "merged", key).expiry
    sdk("edit-map", "merged", key, field="a", value=1, renew=2 * HOUR)
    sdk.expect(round((Read(sdk, "merged", key).expiry - first) / HOUR), 1)
    sdk("touch", "merged", key, ttl=3 * HOUR)
    sdk.expect(round((Read(sdk, "merged", key).expiry - first) / HOUR), 2)


@each
def a_batch_has_a_result_for_each_operation(sdk: Sdk, key: str) -> None:
    sdk("set", "serial", key + "text", value="x")
    # Set the key if it is absent, add to "sum", read "text", and add to a field of "map".
    for first, total in (("written", str(LARGE)), ("condition", str(2 * LARGE))):
        sdk.expect(sdk("batch", "serial", key, value=LARGE), [first, total, "x", total])


@each
def an_atomic_batch_commits_and_is_read_at_once(sdk: Sdk, key: str) -> None:
    for name in ("user", "cart"):
        sdk("set", "serial", key + name, value="x")
    user = Read(sdk, "serial", key + "user").version
    [once] = sdk("new-id", "serial")
    order = [
        f"check,{key}user,{user}",
        f"set,{key}\xff,absent,\xfe",
        f"add,{key}sum,0,{LARGE}",
        f"delete,{key}cart,present",
        f"check,{key}missing,absent",
    ]
    first = sdk.atomic("serial", *order, once=once)
    version = Read(sdk, "serial", key + "\xff").version
    sdk.expect(first, ["done", version, str(LARGE), "done", "done"])
    sdk.expect(sdk.atomic("serial", *order, once=once), first)
    sdk.expect(sdk.refused("serial", *order[1:], once=once).kind, "invalid")
    gets = [f"get,{key}{name}" for name in ("user", "\xff", "sum", "cart")]
    sdk.expect(sdk.atomic("serial", *gets), ["x", "\xfe", str(LARGE), "missing"])
    sdk.expect(Read(sdk, "serial", key + "user").version, user)
    sdk.expect(sdk.atomic("serial"), [])


@each
def an_aborted_batch_names_its_operation_and_writes_nothing(sdk: Sdk, key: str) -> None:
    sdk("set", "serial", key, value=1)
    others = [f"set,{key}a,,x", f"add,{key}b,,1"]
    for index, kind, operation in [
        (0, "condition", f"check,{key},absent"),
        (1, "condition", f"set,{key},absent,2"),
        (2, "condition", f"delete,{key},1"),
        (2, "condition", f"add,{key},0,-2"),
        (1, "invalid", f"set,{key},,{'x' * 20_000}"),
    ]:
        failure = sdk.refused("serial", *others[:index], operation, *others[index:])
        sdk.expect((failure.kind, failure.operation), (kind, index))
    gets = [f"get,{key}{name}" for name in ("", "a", "b")]
    sdk.expect(sdk.atomic("serial", *gets), ["1", "missing", "missing"])


@each
def a_bad_atomic_batch_is_refused_with_its_cause(sdk: Sdk, key: str) -> None:
    write = f"set,{key},,x"
    for keyspace, more, arguments, cause in [
        ("serial", [f"delete,{key},"], {}, "repeats the key"),
        ("serial", [f"get,{key}a"], {}, "only gets"),
        ("serial", [f"set,{key}{number},,x" for number in range(100)], {}, "100 keys"),
        ("serial", ["set,,,x"], {}, "key"),
        ("serial", [], {"level": "ALL"}, "QUORUM"),
        ("siblings", [], {}, "serial"),
        ("merged", [], {}, "serial"),
    ]:
        failure = sdk.refused(keyspace, write, *more, **arguments)
        assert failure.kind == "invalid" and cause in failure.detail, failure
        sdk.expect(sdk("get", keyspace, key), [])
    sdk("set", "siblings", key, value=2)
    sdk.fails("invalid", "transact", "siblings", key)
    sdk.expect(sdk("get", "siblings", key + "sum"), [])


@each
def a_check_alone_tests_its_condition(sdk: Sdk, key: str) -> None:
    sdk("check", "serial", key, condition="absent")
    sdk.fails("condition", "check", "serial", key, condition="present")
    sdk("set", "serial", key, value="x")
    version = Read(sdk, "serial", key).version
    sdk("check", "serial", key, condition=version)
    sdk.fails("condition", "check", "serial", key, condition=int(version) + 1)
    sdk.fails("invalid", "check", "siblings", key, condition="absent")


@each
def a_transaction_runs_again_if_a_key_that_it_read_has_changed(sdk: Sdk, key: str) -> None:
    sdk("set", "serial", key, value=1)
    sdk.expect(sdk("transact", "serial", key, level="ONE"), ["1", "1", "1"])
    sdk.fails("aborted", "transact", "serial", key, mode="fail")
    sdk.expect(sdk("transact", "serial", key, mode="keep"), ["1", "1", "1"])
    # Each first round reads 1, which is then replaced by 2.
    for mode, total in (("", "3"), ("keep", "3"), ("fail", "5")):
        sdk("set", "serial", key, value=1)
        sdk.expect(sdk("transact", "serial", key, mode=mode, value=2), ["2", total, "2"])
        sdk.expect(sdk("get", "serial", key + "sum"), [total])


def expect_refusal(sdk: Sdk, key: str, operations: str, kind: str, named: str) -> None:
    """The transaction fails with an error that names a key, and its other write has no effect."""
    try:
        sdk.expect(sdk.steps(key, "set,@order,,x;" + operations), f"the error {kind}")
    except Failure as failure:
        sdk.expect((failure.kind, failure.may_have_applied), (kind, False))
        assert named in failure.detail, failure
    sdk.expect(sdk("get", "serial", key + "order"), [])


@each
def a_transaction_adds_without_reading(sdk: Sdk, key: str) -> None:
    # Another writer changes the counter during the only round.
    sdk.expect(sdk.steps(key, "add,@,0,-2;add,@,,1;set,@item,,tea", value=5), ["1"])
    sdk.expect(sdk.steps(key, "get,@item,@none,@,@item"), ["tea", "missing", "4", "tea", "1"])
    # Each bound applies at its own step.
    for operations in ("add,@,0,-5", "add,@,0,-5;add,@,,9", "add,@,0,-5;delete,@"):
        expect_refusal(sdk, key, operations, "condition", key)
    expect_refusal(sdk, key, "add,@,0,-5;get,@", "condition", key)
    expect_refusal(sdk, key, "set,@,,1;add,@,0,-2", "condition", key)
    sdk.expect(sdk("get", "serial", key), ["4"])


@each
def a_transaction_applies_the_steps_of_a_key_in_order(sdk: Sdk, key: str) -> None:
    for operations, seen, stored in [
        (f"set,@,,{LARGE};add,@,,2;get,@", [str(LARGE + 2)], [str(LARGE + 2)]),
        ("delete,@;add,@,,3;get,@", ["3"], ["3"]),
        ("add,@,0,-1;set,@,,1", [], ["1"]),
        ("add,@,0,-1;get,@;delete,@;get,@", ["0", "missing"], []),
    ]:
        sdk.expect(sdk.steps(key, operations), [*seen, "1"])
        sdk.expect(sdk("get", "serial", key), stored)


@each
def a_counter_that_a_transaction_has_read_must_not_change(sdk: Sdk, key: str) -> None:
    sdk.expect(sdk.steps(key, "get,@;add,@,,2;get,@", value=0), ["0", "2", "2"])
    sdk.expect(sdk.steps(key, "add,@,,1;get,@", value=7), ["8", "2"])
    sdk.expect(sdk("get", "serial", key), ["8"])


@each
def the_keys_of_get_many_count_like_gets(sdk: Sdk, key: str) -> None:
    sdk.expect(sdk.steps(key, "get,@,@b;add,@sum,,1", value=1), ["1", "missing", "2"])
    sdk.expect(sdk("get", "serial", key + "sum"), ["1"])
    # With the order, these are 101 keys.
    keys = [f"@-{number}" for number in range(100)]
    expect_refusal(sdk, key, "get," + ",".join(keys), "invalid", key + "-99")
    expect_refusal(sdk, key, ";".join(f"add,{name},,1" for name in keys), "invalid", key + "-99")


@each
def an_order_takes_stock_of_another_keyspace_once_or_not_at_all(sdk: Sdk, key: str) -> None:
    sdk("set", "stock", key, value=5)
    [once] = sdk("new-id", "serial")
    # The order has the same key as its stock.
    order = [f"set,{key},absent,tea", f"stock!add,{key},0,-2", f"stock!check,{key}gone,absent"]
    first = sdk.atomic("serial", *order, once=once)
    sdk.expect(first, [Read(sdk, "serial", key).version, "3", "done"])
    sdk.expect(sdk.atomic("serial", *order, once=once), first)
    for keyspace, operations, index in [
        ("serial", [f"set,{key}next,,tea", f"stock!add,{key},0,-4"], 1),
        ("stock", [f"serial!set,{key},absent,coffee", f"add,{key},0,-1"], 0),
    ]:
        failure = sdk.refused(keyspace, *operations)
        sdk.expect((failure.kind, failure.operation), ("condition", index))
    gets = [f"stock!get,{key}", f"get,{key}", f"serial!get,{key}next"]
    sdk.expect(sdk.atomic("serial", *gets), ["3", "tea", "missing"])
    sdk.expect(sdk.atomic("serial", f"stock!get,{key}"), ["3"])


@each
def a_bad_batch_across_keyspaces_is_refused_with_its_cause(sdk: Sdk, key: str) -> None:
    cases = [
        (["merged"], "", "`merged`"),
        (["missing"], "", "`missing`"),
        (["serial"], "", "repeats the key"),
        (["stock", "a", "b", "c"], "", "4 keyspaces"),
    ]
    # A plain batch of the Rust SDK takes the requests of any handle.
    if sdk.name != "rust":
        cases.append((["stock"], "plain", "only an atomic batch"))
    for others, mode, cause in cases:
        writes = [f"{other}!set,{key},,x" for other in others]
        failure = sdk.refused("serial", f"set,{key},,x", *writes, mode=mode)
        assert failure.kind == "invalid" and cause in failure.detail, failure
    for keyspace in ("serial", "stock", "merged"):
        sdk.expect(sdk("get", keyspace, key), [])


@each
def a_transaction_has_a_view_of_each_keyspace(sdk: Sdk, key: str) -> None:
    sdk("set", "stock", key, value=5)
    steps = "set,@,,tea;stock!add,@,0,-2;stock!get,@;get,@"
    sdk.expect(sdk.steps(key, steps), ["3", "tea", "1"])
    # A changed key repeats the function, whether it only reads, or writes in the other keyspace.
    sdk.expect(sdk.steps(key, "get,@;stock!get,@", value="a"), ["a", "3", "2"])
    sdk.expect(sdk.steps(key, "get,@;stock!add,@,0,-1", value="b"), ["b", "2"])
    for operations in ("stock!add,@,0,-3", "stock!add,@,0,-3;stock!delete,@"):
        expect_refusal(sdk, key, operations, "condition", "keyspace `stock`")
    expect_refusal(sdk, key, "merged!set,@,,x", "invalid", "`merged`")
    five = ";".join(f"{other}!set,@,,x" for other in ("stock", "a", "b", "c"))
    expect_refusal(sdk, key, five, "invalid", "4 keyspaces")
    sdk.expect(sdk.atomic("serial", f"get,{key}", f"stock!get,{key}"), ["b", "2"])


@together
def concurrent_transactions_lose_no_increment(_: Cluster, sdks: list[Sdk]) -> None:
    sums: list[int] = []

    def increment(sdk: Sdk) -> None:
        for _ in range(10):
            sums.append(int(sdk("transact", "serial", "step", timeout=30)[1]))

    sdks[0]("set", "serial", "step", value=1)
    at_once(sdks, increment)
    assert sorted(sums) == list(range(1, 10 * len(sdks) + 1)), sums
    sdks[0].expect(sdks[0]("get", "serial", "stepsum"), [str(len(sums))])


def create_group(sdk: Sdk, prefix: str) -> list[str]:
    keys = [prefix + suffix for suffix in "\0abc\xff"]
    for key in keys:
        sdk("set", "siblings", key, value="x")
    return keys


@each
def a_scan_pages_and_resumes(sdk: Sdk, prefix: str) -> None:
    keys = create_group(sdk, prefix)
    sdk.expect(sdk("scan", "siblings", prefix), keys)
    cursor, *found = sdk("page", "siblings", prefix)
    while cursor and len(found) <= len(keys):
        cursor, *more = sdk("page", "siblings", prefix, cursor=cursor)
        found += more
    sdk.expect(found, keys)


@each
def a_group_is_scanned_in_reverse(sdk: Sdk, prefix: str) -> None:
    keys = create_group(sdk, prefix)
    sdk.expect(sdk("scan", "siblings", prefix, mode="reverse"), keys[::-1])
    sdk.fails("invalid", "scan", "siblings", "", mode="reverse")


def index_values(cluster: Cluster, keyspace: str, options: str, values: dict[str, str]) -> None:
    """Create a serial keyspace with these JSON values, and then its index `i`."""
    cluster.create_keyspace("serial", keyspace)
    for key, value in values.items():
        cluster.atoll("set", key, value, "-k", keyspace)
    cluster.cli(f"index create i -k {keyspace} {options}")


def query(sdk: Sdk, keyspace: str, bounds: str, group: str = "", **options: object) -> str:
    """Return the keys that the index `i` finds, separated by spaces."""
    items = sdk("query", keyspace, group, field="i", operations=bounds, **options)
    return " ".join(item.partition("=")[0] for item in items)


@together
def a_query_selects_sorts_and_resumes(cluster: Cluster, sdks: list[Sdk]) -> None:
    dates = {"e": "2026-12", "d": "2027-01", "a": "2027-02", "b": "2027-02", "c": "2027-\xe9"}
    values = {key: json.dumps({"customer": 7, "date": date}) for key, date in dates.items()}
    values |= {"other": '{"customer": 8}', "text": "not JSON"}
    index_values(cluster, "orders", "--field customer:number --field date:string", values)

    def check(sdk: Sdk) -> None:
        for bounds, keys in [
            ("", "e d a b c other"),
            ("eq,number,7;gte,string,2027-01;lt,string,2027-02", "d"),
            ("eq,number,7;gt,string,2027-01;lte,string,2027-02", "a b"),
            ("eq,string,7.0;prefix,string,2027-0", "d a b"),
            ("eq,number,7;eq,string,2027-\xc3\xa9", "c"),
            ("lt,number,0", ""),
        ]:
            sdk.expect(query(sdk, "orders", bounds), keys)
        sdk.expect(query(sdk, "orders", "eq,number,7", mode="reverse", max=3), "c b a")
        sdk.expect(sdk("query", "orders", field="i", max=1), [f"e={values['e']}"])
        page = partial(sdk, "query-page", "orders", field="i", operations="eq,number,7")
        cursor, *found = page()
        while cursor and len(found) <= len(dates):
            cursor, *more = page(cursor=cursor)
            found += more
        sdk.expect(found, list(dates))
        sdk.fails("index-not-found", "query", "orders", "", field="missing")
        for bounds in ("eq,string,seven", "prefix,string,7", "eq,number,7;eq,string,a;lt,number,1"):
            sdk.fails("invalid", "query", "orders", "", field="i", operations=bounds)
        sdk.fails("invalid", "query", "orders", "group", field="i")

    at_once(sdks, check)


@together
def a_query_of_a_group_has_exact_operands(cluster: Cluster, sdks: list[Sdk]) -> None:
    numbers = {"g/a": "0.1", "g/b": FINE, "g/c": 10**30, "g/d": 10**30 + 1, "h/a": "0.1"}
    values = {key: f'{{"on": false, "id": "/wA=", "n": {n}}}' for key, n in numbers.items()}
    fields = "--field on:boolean --field id:bytes --field n:number"
    index_values(cluster, "grouped", f"--per-group {fields}", values)

    def check(sdk: Sdk) -> None:
        leading = "eq,boolean,false;eq,bytes,\xff\0"
        for bounds, keys in [
            (leading, "g/a g/b g/c g/d"),
            (f"{leading};eq,number,{FINE}", "g/b"),
            (f"{leading};gt,number,0.1;lt,number,{10**30 + 1}", "g/b g/c"),
            ("eq,boolean,false;prefix,bytes,\xff", "g/a g/b g/c g/d"),
            ("eq,boolean,true", ""),
        ]:
            sdk.expect(query(sdk, "grouped", bounds, "g"), keys)
        sdk.fails("invalid", "query", "grouped", "", field="i")

    at_once(sdks, check)


def patch(sdk: Sdk, keyspace: str, key: str, text: str, **options: object) -> object:
    """Return the new value, which must be the stored one, with its version."""
    version, value = sdk("patch", keyspace, key, value=text, **options)
    stored = Read(sdk, keyspace, key)
    sdk.expect((version, [value]), (stored.version, stored.values))
    return json.loads(value, parse_float=Decimal)


def increment_by(amount: object, bounds: str = "") -> str:
    return f'[{{"op": "increment", "path": "/n", "value": {amount}{bounds}}}]'


@each
def a_patch_keeps_every_digit_and_the_expiry(sdk: Sdk, key: str) -> None:
    change = f'{{"large": {10**30 + 1}, "fine": {FINE}, "gone": null, "list": [true, "<"]}}'
    merged = {"n": LARGE, "large": 10**30 + 1, "fine": Decimal(FINE), "list": [True, "<"]}
    for kind in ("siblings", "serial"):
        for mode in ("", "text", "batch"):
            sdk("set", kind, key, value=f'{{"n": {LARGE}, "gone": 1}}', ttl=HOUR)
            expiry = Read(sdk, kind, key).expiry
            sdk.expect(patch(sdk, kind, key, change, mode=mode), merged)
            sdk.expect(Read(sdk, kind, key).expiry, expiry)
    sdk.expect(patch(sdk, "serial", key, increment_by(LARGE)), merged | {"n": 2 * LARGE})
    created = patch(sdk, "serial", key + "new", increment_by(FINE), mode="create")
    sdk.expect(created, {"n": Decimal(FINE)})


@each
def a_failed_patch_has_its_kind_and_changes_nothing(sdk: Sdk, key: str) -> None:
    stored = '{"n": 1, "name": "tea"}'
    for kind in KINDS:
        sdk("set", kind, key, value=stored)
    first = '{"op": "add", "path": "/new", "value": 1}'
    for error, second in [
        ("condition", '{"op": "test", "path": "/n", "value": 2}'),
        ("condition", '{"op": "increment", "path": "/n", "value": -2, "min": 0}'),
        ("wrong-type", '{"op": "increment", "path": "/name", "value": 1}'),
        ("patch-failed", '{"op": "remove", "path": "/missing"}'),
        ("invalid", '{"op": "unknown", "path": "/n"}'),
    ]:
        sdk.fails(error, "patch", "serial", key, value=f"[{first}, {second}]")
    sdk.fails("invalid", "patch", "serial", key, value="{", mode="text")
    version = int(Read(sdk, "serial", key).version)
    sdk.fails("condition", "patch", "serial", key, value='{"n": 2}', condition=version + 1)
    sdk.fails("invalid", "patch", "siblings", key, value=increment_by(1))
    sdk.fails("invalid", "patch", "merged", key, value='{"n": 2}')
    for kind in KINDS:
        sdk.expect(sdk("get", kind, key), [stored])
    sdk.expect(patch(sdk, "serial", key, '{"name": null}', condition=version), {"n": 1})
    for kind in ("siblings", "serial"):
        sdk.fails("key-not-found", "patch", kind, key + "missing", value="{}")
        sdk("set", kind, key + "text", value="not JSON")
        sdk.fails("wrong-type", "patch", kind, key + "text", value="{}")
    context = Read(sdk, "siblings", key).context
    for value in ("{}", stored):
        sdk("put", "siblings", key, value=value, context=context)
    # Python's SiblingsError has the values, which a patch does not return.
    sdk.fails(
        "conflict" if sdk.name == "python" else "siblings",
        "patch",
        "siblings",
        key,
        value='{"n": 2}',
    )


@each
def an_atomic_batch_applies_a_patch_once_or_not_at_all(sdk: Sdk, key: str) -> None:
    sdk("set", "stock", key, value='{"n": 3}')
    [once] = sdk("new-id", "serial")
    take = f"stock!patch,{key},,{increment_by(-2, ', "min": 0')}"
    for _ in range(2):
        results = sdk.atomic("serial", f"set,{key},absent,tea", take, once=once)
        sdk.expect(results, [Read(sdk, name, key).version for name in ("serial", "stock")])
    for error, operation in [
        ("condition", take),
        ("key-not-found", f"patch,{key}missing,,{{}}"),
        ("wrong-type", f"patch,{key},,{{}}"),
        ("patch-failed", f'stock!patch,{key},,[{{"op": "remove", "path": "/missing"}}]'),
    ]:
        failure = sdk.refused("serial", f"set,{key}next,,tea", operation)
        sdk.expect((failure.kind, failure.operation), (error, 1))
    sdk.expect(json.loads(*sdk("get", "stock", key)), {"n": 1})
    sdk.expect(sdk("get", "serial", key + "next"), [])


@each
def a_feed_resumes_and_reports_deletions(sdk: Sdk, key: str) -> None:
    sdk("set", "siblings", key + "\xff", value="x")
    cursor, *states = sdk("changes", "siblings", key)
    sdk.expect(set(states), {f"{key}\xff=true"})
    sdk("delete", "siblings", key + "\xff")
    # A feed may repeat a state.
    for _ in range(10):
        cursor, *states = sdk("changes", "siblings", key, cursor=cursor)
        if states[-1].endswith("false"):
            break
    sdk.expect(states[-1], f"{key}\xff=false")


@together
def a_session_continues_in_every_sdk(_: Cluster, sdks: list[Sdk]) -> None:
    token = "new"
    for writer in sdks:
        key = f"{writer.name}:session"
        [token] = writer("set", "siblings", key, value="x", level="ONE", session=token)
        for reader in sdks:
            get = partial(reader, "get", "siblings", key, level="ONE", session=token)
            reader.expect(get()[0], "x")
            [continued] = reader("get", "siblings", "missing", session=token)
            [fresh] = reader("get", "siblings", "missing", session="new")
            assert len(continued) > len(fresh), f"{reader.name} has dropped the token"


@contextmanager
def losing_a_reply(cluster: Cluster, sdk: Sdk) -> Iterator[None]:
    cluster.loss.is_armed = True
    try:
        yield
    finally:
        victim, cluster.loss.victim, cluster.loss.is_armed = cluster.loss.victim, None, False
        assert victim, f"{sdk.name}: no reply was lost"


def add_without_reply(cluster: Cluster, sdk: Sdk, kind: str, key: str, once: str = "") -> str:
    """Return the sum, or the kind of the error."""
    sdk.connect(cluster, cluster.relayed_urls)
    sdk("add", kind, key, value=10)
    try:
        with losing_a_reply(cluster, sdk):
            return sdk("add", kind, key, value=1, once=once, timeout=3)[0]
    except Failure as failure:
        assert failure.may_have_applied, failure
        return failure.kind


def expect_sum(sdk: Sdk, kind: str, key: str, total: int) -> None:
    eventually(lambda: sdk.expect(sdk("get", kind, key, level="ALL"), [str(total)]))


@together
def a_lost_reply_is_reported_and_the_write_not_repeated(cluster: Cluster, sdks: list[Sdk]) -> None:
    for sdk in sdks:
        sdk.expect(add_without_reply(cluster, sdk, "serial", sdk.name + MARK), "unknown")
    for sdk in sdks:
        expect_sum(sdk, "serial", sdk.name + MARK, 11)


@together
def a_lost_reply_with_a_request_id_counts_once(cluster: Cluster, sdks: list[Sdk]) -> None:
    for sdk in sdks:
        key, [once] = sdk.name + MARK, sdk("new-id", "merged")
        # Over QUIC, the silence can last until the deadline. A closed TCP connection is noticed.
        permitted = {"11", "unknown"} if sdk.name in ("rust", "python") else {"11"}
        outcome = add_without_reply(cluster, sdk, "merged", key, once)
        assert outcome in permitted, f"{sdk.name}: {outcome}"
        eventually(partial(sdk, "add", "merged", key, value=1, once=once))
        expect_sum(sdk, "merged", key, 11)


@together
def a_patch_whose_reply_is_lost_is_not_repeated(cluster: Cluster, sdks: list[Sdk]) -> None:
    def expect_one(sdk: Sdk, key: str) -> None:
        sdk.expect(json.loads(*sdk("get", "serial", key, level="ALL")), {"n": 1})

    for sdk in sdks:
        key = f"{sdk.name}:patch{MARK}"
        sdk.connect(cluster, cluster.relayed_urls)
        sdk("set", "serial", key, value="{}")
        with losing_a_reply(cluster, sdk):
            sdk.fails("unknown", "patch", "serial", key, value=increment_by(1), timeout=3)
        eventually(partial(expect_one, sdk, key))


@contextmanager
def losing_an_atomic_reply(cluster: Cluster, sdk: Sdk) -> Iterator[None]:
    """A new client, because the previous one may avoid or wait for the node of an earlier loss."""
    sdk.connect(cluster, cluster.relayed_urls)
    with losing_a_reply(cluster, sdk):
        yield


@together
def a_transaction_whose_reply_is_lost_commits_once(cluster: Cluster, sdks: list[Sdk]) -> None:
    for sdk in sdks:
        key = f"{sdk.name}:atomic"
        # A second execution would fail its own condition.
        order = [f"add,{key},,1", f"set,{key}order,absent,{MARK}"]
        with losing_an_atomic_reply(cluster, sdk):
            results = sdk.atomic("serial", *order)
        sdk.expect(results, ["1", Read(sdk, "serial", key + "order").version])
        with losing_an_atomic_reply(cluster, sdk):
            failure = sdk.refused("serial", *order)
        sdk.expect((failure.kind, failure.operation), ("condition", 1))
        sdk.expect(sdk("get", "serial", key), ["1"])
        # Only the commit has both keys, and is then as large as a marked request.
        key += MARK[: len(MARK) // 2]
        sdk("set", "serial", key, value=1)
        with losing_an_atomic_reply(cluster, sdk):
            sdk.expect(sdk("transact", "serial", key), ["1", "1", "1"])
        sdk.expect(sdk("get", "serial", key + "sum"), ["1"])


@together
def a_retry_at_the_quota_gets_the_first_result(cluster: Cluster, sdks: list[Sdk]) -> None:
    def order(sdk: Sdk) -> list[str]:
        return [f"delete,{sdk.name}:cart,", f"set,{sdk.name}:order,,{MARK}"]

    def expect_full() -> None:
        # Each node learns the size by itself, and the ID selects the node that decides.
        for _ in range(20):
            sdks[0].refused("full", "set,more,,x")

    cluster.create_keyspace("serial", "full")
    ids = {sdk: sdk("new-id", "full")[0] for sdk in sdks}
    first = {
        sdk: eventually(partial(sdk.atomic, "full", *order(sdk), once=ids[sdk])) for sdk in sdks
    }
    cluster.cli("keyspace alter full --quota 1")
    eventually(expect_full)
    for sdk in sdks:
        with losing_an_atomic_reply(cluster, sdk):
            sdk.expect(sdk.atomic("full", *order(sdk), once=ids[sdk]), first[sdk])
        with losing_an_atomic_reply(cluster, sdk):
            failure = sdk.refused("full", *order(sdk))
        sdk.expect((failure.kind, failure.operation), ("quota-exceeded", 1))
        sdk.expect(Read(sdk, "full", f"{sdk.name}:order").version, first[sdk][1])


@contextmanager
def losing_a_reply_behind_nginx(cluster: Cluster, sdk: Sdk) -> Iterator[None]:
    """Each loss gets a new nginx, because it avoids a node for 10 s after a failure."""
    try:
        with nginx.running(cluster.relayed_urls) as url:
            sdk.connect(cluster, [url])
            with losing_a_reply(cluster, sdk):
                yield
    finally:
        sdk.connect(cluster)


@together
def nginx_repeats_no_put_or_delete(cluster: Cluster, sdks: list[Sdk]) -> None:
    """A repeat would fail its own condition, and answer 412 for a write that was applied."""
    over_http = [sdk for sdk in sdks if sdk.name in ("typescript", "go")]
    if not over_http or not nginx.is_available():
        return
    sdk, key = over_http[0], f"plain{MARK}"
    for method, condition, body, stored in [
        ("PUT", "If-None-Match", "claim", ["claim"]),
        ("DELETE", "If-Match", None, []),
    ]:
        headers = {"Authorization": f"Bearer {cluster.password}", condition: "*"}
        with (
            nginx.running(cluster.relayed_urls) as url,
            closing(http.client.HTTPConnection(url.removeprefix("http://"))) as proxy,
            losing_a_reply(cluster, sdk),
        ):
            proxy.request(method, f"/v1/keyspaces/serial/keys/{key}", body, headers)
            status = proxy.getresponse().status
        assert status == 502, f"{method}: {status}"
        sdk.expect(sdk("get", "serial", key), stored)


@together
def nginx_repeats_no_write_whose_reply_is_lost(cluster: Cluster, sdks: list[Sdk]) -> None:
    over_http = [sdk for sdk in sdks if sdk.name in ("typescript", "go")]
    if not over_http or not nginx.is_available():
        return
    for sdk in over_http:
        lossy, key = partial(losing_a_reply_behind_nginx, cluster, sdk), f"{sdk.name}:nginx"
        # A repeated write would fail its own condition, and the update would then run again.
        with lossy():
            sdk.fails("unknown", "update", "serial", key, value=MARK)
        sdk.expect(sdk("get", "serial", key), [json.dumps([MARK])])
        key += MARK
        with lossy():
            sdk.fails("unknown", "set", "serial", key, value="claim", condition="absent")
        sdk.expect(sdk("get", "serial", key), ["claim"])
        with lossy():
            sdk.fails("unknown", "delete", "serial", key, condition="present")
        sdk.expect(sdk("get", "serial", key), [])
        with lossy():
            sdk.fails("unknown", "add", "serial", key, value=1)
        with lossy():
            sdk.expect(sdk("get", "serial", key), ["1"])
        [once] = sdk("new-id", "merged")
        with lossy():
            sdk.expect(sdk("add", "merged", key, value=1, once=once), ["1", "true"])


@together
def a_rolling_restart_fails_no_call(cluster: Cluster, sdks: list[Sdk]) -> None:
    is_over = threading.Event()

    def work(sdk: Sdk) -> None:
        key, token, rounds = f"{sdk.name}:rolling", "new", 0
        sdk("set", "siblings", key, value=rounds)
        cursor, *_ = sdk("changes", "siblings", key)
        while not is_over.is_set():
            rounds += 1
            for kind in ("merged", "serial"):
                sdk("add", kind, key, value=1)
            [token] = sdk("set", "siblings", key, value=rounds, session=token)
            value, token = sdk("get", "siblings", key, level="ONE", session=token)
            sdk.expect(value, str(rounds))
            cursor, *_ = sdk("changes", "siblings", key, cursor=cursor)
        for kind in ("merged", "serial"):
            sdk.expect(sdk("get", kind, key), [str(rounds)])

    cluster.wait_healthy()
    at_once(sdks, lambda sdk: sdk.connect(cluster))
    with ThreadPoolExecutor(1) as thread:
        working = thread.submit(at_once, sdks, work)
        try:
            for node in cluster.nodes:
                cluster.restart(node)
        finally:
            is_over.set()
        working.result()


def survive(cluster: Cluster, sdks: list[Sdk], fault: signal.Signals) -> None:
    """Signal the first node. Reads must go on, and writes recover without counting twice."""
    # Enough groups that the node is the first choice for some.
    keys = {sdk: [f"{sdk.name}:{fault.name}:{number}" for number in range(12)] for sdk in sdks}
    sums = {key: [["11"]] for own in keys.values() for key in own}

    def prepare(sdk: Sdk) -> None:
        sdk.connect(cluster)
        for key in keys[sdk]:
            sdk("add", "merged", key, value=10)

    def verify(sdk: Sdk) -> None:
        for key in keys[sdk]:
            found = sdk("get", "merged", key)
            assert found in sums[key], f"{key} is {found}, not one of {sums[key]}"

    def work(sdk: Sdk) -> None:
        for key in keys[sdk]:
            try:
                sdk("add", "merged", key, value=1, timeout=3)
            except Failure as failure:
                sums[key] = [["10"], ["11"]] if failure.may_have_applied else [["10"]]
        verify(sdk)
        for key in keys[sdk]:
            sdk("add", "merged", key + ":later", value=1)
        # A new client knows nothing of the fault.
        sdk.connect(cluster)
        sdk("add", "merged", f"{sdk.name}:new", value=1)

    cluster.wait_healthy()
    at_once(sdks, prepare)
    cluster.running[cluster.nodes[0]].send_signal(fault)
    try:
        at_once(sdks, work)
    finally:
        cluster.running[cluster.nodes[0]].send_signal(signal.SIGCONT)
    if fault == signal.SIGSTOP:
        # The node now finds the requests that it was sent.
        cluster.wait_healthy()
        at_once(sdks, verify)


@together
def a_frozen_node_is_avoided(cluster: Cluster, sdks: list[Sdk]) -> None:
    survive(cluster, sdks, signal.SIGSTOP)


@together
def a_killed_node_is_avoided(cluster: Cluster, sdks: list[Sdk]) -> None:
    survive(cluster, sdks, signal.SIGKILL)
