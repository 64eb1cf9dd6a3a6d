"""Redis collections and memcached flags."""

import asyncio
import json
import math
import pickle
import subprocess
from collections.abc import Iterator
from pathlib import Path

import atoll
import pytest

ELEMENTS = {
    "hash": ["user", "ada", {"base64": "/w=="}, ""],
    "set": ["b", "a"],
    "list": ["b", "a", "b"],
    "zset": ["a", "10", "b", "0.1", "c", "-inf"],
}
EXPECTED = {
    "hash": {b"user": b"ada", b"\xff": b""},
    "set": {b"a", b"b"},
    "list": [b"b", b"a", b"b"],
    "zset": {b"c": -math.inf, b"b": 0.1, b"a": 10},
}


@pytest.fixture
def client() -> Iterator[atoll.Client]:
    with atoll.Client(timeout=30) as client:
        yield client


@pytest.fixture
def keys(client: atoll.Client, tmp_path: Path) -> atoll.Keyspace:
    """The serial keyspace, with a key `types/TYPE` of each collection type."""
    rows = [
        {"key": f"types/{name}", "value": json.dumps(elements), "atoll": {"type": name}}
        for name, elements in ELEMENTS.items()
    ]
    file = tmp_path / "rows.jsonl"
    file.write_text("\n".join(map(json.dumps, rows)))
    subprocess.run(["atoll", "load", file, "-k", "serial", "--deadline", "30s"], check=True)
    return client.keyspace("serial")


def test_collections_are_read_scanned_and_deleted(keys: atoll.Keyspace) -> None:
    scanned = [item.versions.single() for item in keys.scan_typed("types/", page_size=3)]
    assert {value.type: value.data for value in scanned} == EXPECTED
    assert list(keys.get_typed("types/zset").single().data) == [b"c", b"b", b"a"]
    typed, missing = keys.batch([atoll.GetTyped("types/set"), atoll.Get("types/missing")])
    assert typed.single().data == EXPECTED["set"]
    assert isinstance(missing, atoll.Versions)
    for name, data in EXPECTED.items():
        found = pickle.loads(pickle.dumps(keys.get_typed(f"types/{name}")))
        assert found.single().data == data
        keys.delete(f"types/{name}", if_version=found.version)
        assert not keys.get_typed(f"types/{name}")


def test_a_collection_is_never_returned_as_a_string(keys: atoll.Keyspace) -> None:
    touched = keys.touch("types/hash", 60)
    with pytest.raises(atoll.WrongTypeError, match="use touch_typed"):
        touched.single()
    for read in [
        keys.get,
        keys.get_versions,
        lambda key: keys.get_many([key]),
        lambda key: list(keys.scan(key)),
        lambda key: keys.update(key, lambda _: b"lost"),
    ]:
        with pytest.raises(atoll.InvalidError, match="holds a Redis hash") as refused:
            read("types/hash")
        assert refused.type is atoll.WrongTypeError
    assert keys.get_typed("types/hash").single().data == EXPECTED["hash"]
    assert len(list(keys.keys("types/"))) == len(EXPECTED)


@pytest.mark.parametrize("keyspace", ["default", "serial"])
def test_an_update_keeps_the_flags(client: atoll.Client, keyspace: str) -> None:
    keys = client.keyspace(keyspace)
    keys.set("flagged", "4", flags=2**32 - 1)
    for wrong in [-1, 2**32]:
        with pytest.raises(atoll.InvalidError, match="flags"):
            keys.set("flagged", "lost", flags=wrong)
    keys.update("flagged", lambda values: values[0] + b"2")
    assert keys.get("flagged") == b"42"
    assert keys.get_typed("flagged").single().flags == 2**32 - 1
    keys.set("flagged", "plain")
    assert keys.get_typed("flagged").single().flags == 0


def test_siblings_have_their_own_flags(client: atoll.Client) -> None:
    keys = client.keyspace()
    keys.set("flagged-twice", "a", flags=1)
    keys.put("flagged-twice", "b", flags=2)
    found = keys.get_typed("flagged-twice")
    assert {value.data: value.flags for value in found.values} == {b"a": 1, b"b": 2}
    with pytest.raises(atoll.SiblingsError):
        found.single()
    keys.update("flagged-twice", min)
    assert keys.get_typed("flagged-twice").single().flags == 1
    keys.put("flagged-twice", "c", flags=3)
    keys.update("flagged-twice", b"".join)
    assert keys.get_typed("flagged-twice").single().flags == 3


def test_asyncio_has_the_same_types(keys: atoll.Keyspace) -> None:
    async def main() -> None:
        async with atoll.AsyncClient(timeout=30) as client:
            serial = client.keyspace(keys.name)
            scanned = [item.versions.single() async for item in serial.scan_typed("types/")]
            assert {value.type: value.data for value in scanned} == EXPECTED
            with pytest.raises(atoll.WrongTypeError, match="get_typed"):
                await serial.get("types/list")
            await serial.delete("types/list")
            assert not await serial.get_typed("types/list")
            for flags, write in enumerate([serial.set, serial.put], 1):
                await write("flagged", "1", flags=flags)
                assert (await serial.get_typed("flagged")).single().flags == flags

    asyncio.run(main())
