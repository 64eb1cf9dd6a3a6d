"""Counters, maps, sets and sorted sets."""

import asyncio
import pickle
import uuid
from collections.abc import Iterator
from decimal import Decimal

import atoll
import pytest


@pytest.fixture(scope="module")
def client() -> Iterator[atoll.Client]:
    with atoll.Client(timeout=30) as client:
        yield client


@pytest.mark.parametrize("keyspace", ["merging", "serial"])
def test_collections_are_edited(client: atoll.Client, keyspace: str) -> None:
    keys = client.keyspace(keyspace)
    keys.edit_map("edits/map", set={"old": "x", b"\xff": b""})
    sums = keys.edit_map("edits/map", remove=["old"], add={"n": 2**53 + 1, "f": Decimal("0.5")})
    assert sums == {b"n": 2**53 + 1, b"f": 0.5}
    assert set(keys.get_typed("edits/map").single().data) == {b"\xff", b"n", b"f"}
    keys.edit_set("edits/set", insert=["a", "b"], ttl=3600)
    keys.edit_set("edits/set", remove=["a"])
    found = keys.get_typed("edits/set").single()
    assert found.data == {b"b"}
    assert found.expires_at is not None
    assert keys.edit_sorted_set("edits/zset", set={"a": 1}, add={"a": 0.5}) == {b"a": 1.5}
    with pytest.raises(atoll.WrongTypeError):
        keys.edit_set("edits/map", insert=["a"])
    for name in ["map", "set", "zset"]:
        keys.delete(f"edits/{name}")


def test_a_request_id_counts_once(client: atoll.Client) -> None:
    keys, once = client.keyspace("merging"), atoll.request_id()
    assert uuid.UUID(once).version == 7
    assert [keys.add("views", 2, once=same) for same in (once, uuid.UUID(once))] == [2, 2]
    with pytest.raises(atoll.RequestExpiredError):
        keys.add("views", once="017f22e2-79b0-7cc3-98c4-dc0c0c07398f")
    with pytest.raises(atoll.InvalidError):
        keys.add("views", once=uuid.uuid4())
    assert keys.get("views") == b"2"


def test_an_update_reads_again_after_an_addition(client: atoll.Client) -> None:
    keys = client.keyspace("merging")
    keys.add("scaled")

    def append_zero(values: list[bytes]) -> bytes:
        if values == [b"1"]:
            keys.add("scaled", level="ALL")
        return values[0] + b"0"

    assert keys.update("scaled", append_zero) == b"20"


def test_wrong_arguments_write_nothing(client: atoll.Client) -> None:
    keys = client.keyspace("merging")
    for wrong in [{"remove": "abc"}, {"add": ["a"]}, {"add": {"a": "1"}}, {"set": {"a": 1}}]:
        with pytest.raises(TypeError):
            keys.edit_map("wrong", **wrong)
    for wrong in [{"add": {"a": float("nan")}}, {"set": {"a": ""}, "once": atoll.request_id()}]:
        with pytest.raises(atoll.InvalidError):
            keys.edit_map("wrong", **wrong)
    assert not keys.get_typed("wrong")


def test_asyncio_has_the_same_edits() -> None:
    async def main() -> None:
        async with atoll.AsyncClient(timeout=30) as client:
            keys, once = client.keyspace("merging"), atoll.request_id()
            for _ in range(2):
                assert await keys.add("async/n", once=once) == 1
                assert await keys.edit_map("async/map", add={"a": 1}, once=once) == {b"a": 1}
                assert await keys.edit_sorted_set("async/z", add={"a": 1}, once=once) == {b"a": 1}
            await keys.edit_set("async/set", insert=["a"])
            assert (await keys.get_typed("async/set")).single().data == {b"a"}

    asyncio.run(main())


@pytest.mark.parametrize("keyspace", ["merging", "serial"])
def test_the_ttl_of_a_cart_is_renewed(either: atoll.Client, key: bytes, keyspace: str) -> None:
    keys = either.keyspace(keyspace)
    keys.edit_map(key, add={"a": 1}, ttl=1000)
    first = keys.get_typed(key).single().expires_at
    renewals = [
        lambda ttl: keys.touch(key, ttl),
        lambda ttl: keys.batch([atoll.TouchTyped(key, ttl)]),
        lambda ttl: keys.edit_map(key, renew_ttl=ttl),
        lambda ttl: keys.edit_map(key, add={"a": 1}, renew_ttl=ttl),
    ]
    for step, renew in enumerate(renewals, 1):
        renew(10_000 * step + 2000)
        assert keys.get_typed(key).single().expires_at > first + 10_000 * step
    cart = keys.touch_typed(key, 60).single()
    assert isinstance(cart, atoll.MapValue)
    assert cart == atoll.TypedValue("hash", {b"a": b"2"}, 0, cart.written_at, cart.expires_at)
    assert pickle.loads(pickle.dumps(keys.touch(key, 60))).values[0].expires_at == cart.expires_at
    keys.add(key + b"n", renew_ttl=600)
    assert keys.get_typed(key + b"n").single().expires_at is not None


@pytest.mark.parametrize("keyspace", ["merging", "serial"])
def test_parts_are_read_alone(either: atoll.Client, key: bytes, keyspace: str) -> None:
    keys, cart, tags = either.keyspace(keyspace), key + b"c", key + b"t"
    assert keys.top(key, 10) == []
    keys.edit_map(cart, set={"a": b"\xff"})
    keys.edit_set(tags, insert=["a"])
    keys.edit_sorted_set(key, set={"a": 1.5, "b": 3, "c": 2})
    assert [keys.field(cart, name) for name in "az"] == [b"\xff", None]
    assert [keys.contains(tags, name) for name in "az"] == [True, False]
    assert [keys.score(key, name) for name in "az"] == [1.5, None]
    assert [keys.rank(key, name) for name in "az"] == [2, None]
    assert keys.rank(key, "a", lowest_first=True) == 0
    assert keys.top(key, 2) == [(b"b", 3), (b"c", 2)]
    assert keys.top(key, 1, lowest_first=True) == [(b"a", 1.5)]
    for wrong in [lambda: keys.top(cart, 1), lambda: keys.add(cart)]:
        with pytest.raises(atoll.WrongTypeError):
            wrong()


def test_batches_take_edits_and_report_repeats(either: atoll.Client, key: bytes) -> None:
    keys, once = either.keyspace("merging"), atoll.request_id()
    empty = atoll.EditSet(key + b"e", insert=[])
    add = atoll.Add(key + b"n", 2**53 + 1, once=once)
    edit = atoll.EditMap(key, add={"a": 2}, once=once)
    assert keys.batch([empty, add, edit]) == [
        atoll.Edited({}, repeated=False),
        atoll.Added(2**53 + 1, repeated=False),
        atoll.Edited({b"a": 2}, repeated=False),
    ]
    assert keys.apply(add) == atoll.Added(2**53 + 1, repeated=True)
    assert keys.apply(edit) == atoll.Edited({b"a": 2}, repeated=True)
    with pytest.raises(atoll.BatchError) as raised:
        keys.batch([empty, atoll.EditSortedSet(key, set={"a": 1})])
    assert list(map(type, raised.value.results)) == [atoll.Edited, atoll.WrongTypeError]
    keys.edit_set(empty.key, insert=[])
    assert not keys.get_typed(empty.key)
