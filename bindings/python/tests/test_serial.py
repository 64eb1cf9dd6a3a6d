"""Conditions, counters and leases, in the serial keyspace that tests/cluster/languages.rs creates."""

import asyncio
import pickle
import time
from concurrent.futures import ThreadPoolExecutor

import atoll
import pytest


@pytest.fixture
def keys():
    with atoll.Client(timeout=30) as client:
        yield client.keyspace("serial")


def test_a_failed_condition_has_the_current_version(keys):
    missing = keys.get_versions("name").version
    first = keys.set("name", "ada", if_version=missing).version
    for condition in [{"if_absent": True}, {"if_version": missing}, {"if_version": first + 1}]:
        with pytest.raises(atoll.ConditionFailedError) as failed:
            keys.put("name", "bob", **condition)
        assert pickle.loads(pickle.dumps(failed.value)).version == first
    keys.delete("name", if_version=keys.get_versions("name").version)
    assert keys.get("name") is None


def test_a_missing_amount_and_an_empty_version_write_nothing(keys):
    for wrong in [lambda: keys.add("unset", None), lambda: atoll.Add("unset", None)]:
        with pytest.raises(TypeError, match="amount is an int"):
            wrong()
    with pytest.raises(TypeError, match="amounts and scores"):
        keys.edit_map("unset", add={"n": None})
    with pytest.raises(TypeError, match="if_version is an int"):
        keys.set("unset", "x", if_version="")
    assert keys.get("unset") is None


def test_additions_and_updates_are_atomic(keys):
    def work(_):
        keys.add("count")
        keys.update("count", lambda values: str(int(values[0]) + 1))

    with ThreadPoolExecutor(4) as threads:
        list(threads.map(work, range(20)))
    with pytest.raises(atoll.ConditionFailedError) as failed:
        keys.add("count", -41, at_least=0)
    assert failed.value.value == 40


def test_a_lease_excludes_others_and_its_fence_grows(keys):
    async def take():
        async with (
            atoll.AsyncClient(timeout=30) as client,
            client.keyspace("serial").lease("job", 300, wait=0) as lease,
        ):
            return lease.fence

    with keys.lease("job", 300, label="first") as first:
        assert first.remaining > 0
        with pytest.raises(atoll.ConditionFailedError, match="first"):
            asyncio.run(take())
    assert first.remaining == 0
    assert asyncio.run(take()) > first.fence


def lose(keys: atoll.Keyspace, name: str, lease: atoll.Lease) -> None:
    keys.set(name, "overwritten")
    while lease.remaining:  # bounded poll: the TTL
        time.sleep(0.02)


def test_a_lost_lease_raises_unless_its_block_does(keys: atoll.Keyspace) -> None:
    async def hold() -> None:
        async with atoll.AsyncClient() as client, client.keyspace("serial").lease("a", 2) as lease:
            lose(keys, "a", lease)

    with pytest.raises(atoll.LeaseLostError):
        asyncio.run(hold())
    with pytest.raises(atoll.LeaseLostError), keys.lease("b", 2) as lease:
        lose(keys, "b", lease)
    with pytest.raises(KeyError), keys.lease("c", 2) as lease:
        lose(keys, "c", lease)
        raise KeyError


@pytest.mark.parametrize("turns", range(5))
def test_a_cancelled_task_leaves_no_lease(keys: atoll.Keyspace, turns: int) -> None:
    name = f"cancelled-{turns}"

    async def hold(locks: atoll.AsyncKeyspace) -> None:
        async with locks.lease(name, 600):
            pass

    async def cancel() -> None:
        async with atoll.AsyncClient(timeout=30) as client:
            task = asyncio.create_task(hold(client.keyspace("serial")))
            await asyncio.sleep(0)
            # The loop is blocked, so each later turn moves the result one step toward the task.
            assert any(keys.get(name) for _ in range(100_000))
            for _ in range(turns):
                await asyncio.sleep(0)
            task.cancel()
            await asyncio.wait([task])
            async with client.keyspace("serial").lease(name, 600, wait=30):
                pass

    asyncio.run(cancel())


@pytest.mark.parametrize("name", ["amount", "at_least", "at_most"])
def test_a_number_beyond_64_bits_is_invalid(keys: atoll.Keyspace, name: str) -> None:
    with pytest.raises(atoll.InvalidError, match=name):
        keys.add(name, **{name: 2**63})
    assert keys.add(name, 2**63 - 1, level="QUORUM") == 2**63 - 1


def test_a_negative_version_is_invalid(keys: atoll.Keyspace) -> None:
    with pytest.raises(atoll.InvalidError, match="if_version"):
        keys.delete("name", if_version=-1)


def test_if_present_needs_a_value(either: atoll.Client, key: bytes) -> None:
    keys = either.keyspace("serial")
    for write, value in [(keys.set, ["b"]), (keys.put, ["b"]), (keys.delete, [])]:
        with pytest.raises(atoll.ConditionFailedError):
            write(key, *value, if_present=True)
        keys.set(key, "a", if_absent=True)
        write(key, *value, if_present=True)
        assert keys.get(key) != b"a"
        keys.delete(key)
    with pytest.raises(atoll.InvalidError, match="only one"):
        keys.set(key, "a", if_present=True, if_absent=True)
