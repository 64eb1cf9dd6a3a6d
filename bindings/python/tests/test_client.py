"""The installed package against the cluster of $ATOLL_PROFILE; run by tests/cluster/languages.rs."""

import asyncio
import multiprocessing
import os
import pickle
import re
import signal
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from pathlib import Path

import atoll
import pytest


@pytest.fixture
def client():
    with atoll.Client() as client:
        yield client


@pytest.fixture
def keys(client):
    return client.keyspace(level=atoll.Level.QUORUM, timeout=30)


def union(*new):
    return lambda values: b" ".join(sorted({*new, *b" ".join(values).split()}))


def test_any_bytes_round_trip(keys, key):
    key += b"/\xff\x00"
    for value in (b"", bytes(range(256)), bytearray(b"a"), memoryview(b"b")):
        assert keys.set(key, value).siblings == 1
        assert keys.get(key) == value
    keys.delete(key)
    assert keys.get(key) is None
    assert not keys.touch(key, 60)


@pytest.mark.parametrize("keyspace", ["default", "serial"])
def test_update_can_keep_the_ttl(client: atoll.Client, key: bytes, keyspace: str) -> None:
    keys = client.keyspace(keyspace, level="QUORUM", timeout=30)

    def expiry_after(ttl: int | None, keep_ttl: bool) -> float | None:
        keys.update(key, union(b"a"), ttl=ttl, keep_ttl=keep_ttl)
        return keys.get_versions(key).values[0].expires_at

    first = expiry_after(3600, keep_ttl=True)
    assert first is not None
    assert expiry_after(600, keep_ttl=True) == first
    assert expiry_after(None, keep_ttl=False) == first
    keys.update(key, union(b"a"), remove_ttl=True)
    assert expiry_after(600, keep_ttl=True) is None


@pytest.mark.parametrize("ttl", [7200, None])
def test_update_keeps_the_latest_expiry(keys: atoll.Keyspace, key: bytes, ttl: int | None) -> None:
    keys.put(key, "long", ttl=ttl)
    latest = keys.get_versions(key).values[0].expires_at
    keys.put(key, "short", ttl=3600)
    assert keys.update(key, union(), keep_ttl=True) == b"long short"
    assert [value.expires_at for value in keys.get_versions(key).values] == [latest]


def test_touch_extends_the_ttl(keys, key):
    keys.update(key, lambda _: "é", ttl=600)
    [before] = keys.get_versions(key).values
    [after] = keys.touch(key, timedelta(hours=1)).values
    assert after.data == "é".encode()
    assert after.expires_at >= before.expires_at + 2990


def test_siblings_raise_and_are_resolved_by_their_context(keys, key):
    keys.put(key, "a")
    keys.put(key, "b")
    with pytest.raises(atoll.SiblingsError) as raised:
        keys.get(key)
    found = pickle.loads(pickle.dumps(raised.value)).versions
    assert sorted(value.data for value in found.values) == [b"a", b"b"]
    keys.put(key, "ab", context=found.context)
    assert keys.get(key) == b"ab"


def test_update_merges_a_write_that_overtakes_it(keys, key):
    def overtaken(values):
        if not values:
            keys.put(key, "theirs", level="ALL")
        return union(b"ours")(values)

    assert keys.update(key, overtaken) == b"ours theirs"
    with pytest.raises(ZeroDivisionError):
        keys.update(key, lambda _: 1 / 0)
    assert keys.get(key) == b"ours theirs"
    assert keys.update(key, lambda _: None) is keys.get(key) is None


def test_threads_lose_no_update(keys, key):
    def add(word):
        try:
            keys.update(key, union(word))
        except atoll.ConflictError as error:
            assert error.may_have_applied

    words = [b"%02d" % number for number in range(20)]
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(add, words))
    assert keys.update(key, union()).split() == words


def test_batches_and_scans(keys, key):
    names = [key + b"%d" % number for number in range(7)]
    with pytest.raises(atoll.BatchError) as raised:
        keys.batch([atoll.Set(key, b"x" * 20_000), *(atoll.Set(name, name) for name in names)])
    assert list(map(type, raised.value.results)) == [atoll.InvalidError] + [atoll.Written] * 7
    assert keys.get_many([key, *names]) == [None, *names]
    assert sorted(keys.keys(key, page_size=2)) == names
    found = {name: of.single() for name, of in keys.scan(key, start=names[2], end=names[4])}
    assert found == {name: name for name in names[2:4]}


def test_mistakes_have_their_exception_and_write_nothing(client, keys, key):
    for mistake in (
        lambda: keys.set(key, "v", level="MOST"),
        lambda: keys.set(key, "v", ttl=0),
        lambda: keys.set(key, "v", ttl=float("nan")),
        lambda: keys.put(key, "v", context="nonsense"),
        lambda: keys.batch([atoll.Set(key, "a"), atoll.Set(key, "b")]),
        lambda: keys.get(""),
        lambda: client.keyspace("missing").get(key),
        lambda: client.session("nonsense"),
        lambda: atoll.connect("missing.toml"),
    ):
        with pytest.raises(atoll.InvalidError) as raised:
            mistake()
        assert not raised.value.may_have_applied and not raised.value.retryable
    with pytest.raises(TypeError):
        keys.set(key, 5)
    assert keys.get(key) is None
    client.close()
    with pytest.raises(atoll.ClosedError):
        keys.get(key)


def test_client_and_session_survive_fork(client, key):
    session, shared = client.session(), atoll.AsyncClient()
    session.keyspace().set(key, "parent")
    token = session.token
    assert asyncio.run(shared.session(token).keyspace().get(key, level="ONE")) == b"parent"

    def child():
        assert token and session.token == token
        session.keyspace().set(key, "child")
        assert asyncio.run(shared.keyspace().get(key)) == b"child"
        client.close()

    process = multiprocessing.get_context("fork").Process(target=child, daemon=True)
    process.start()
    process.join(60)
    assert process.exitcode == 0
    assert session.keyspace().get(key) == b"child"


def test_asyncio_on_several_loops_with_cancellation(key):
    keys = atoll.AsyncClient(timeout=30).keyspace()

    async def use():
        cancelled = asyncio.create_task(keys.get(key))
        await asyncio.sleep(0)
        cancelled.cancel()
        names = [key + b"%03d" % number for number in range(200)]
        await asyncio.gather(*(keys.update(name, union(name)) for name in names))
        assert await asyncio.gather(*map(keys.get, names)) == names
        assert sorted([name async for name in keys.keys(key)]) == names
        assert cancelled.cancelled()
        with pytest.raises(atoll.InvalidError):
            await keys.get("")

    asyncio.run(use())
    asyncio.run(use())


def test_a_blocked_call_releases_the_gil_and_reacts_to_ctrl_c():
    signal.signal(signal.SIGINT, signal.default_int_handler)
    with socket.socket(type=socket.SOCK_DGRAM) as silent:
        silent.bind(("127.0.0.1", 0))
        original = Path(os.environ["ATOLL_PROFILE"])
        profile = original.with_name("silent.toml")
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        profile.write_text(re.sub(r"127\.0\.0\.1:\d+", address, original.read_text()))

        def interrupt():
            silent.recv(1)
            os.kill(os.getpid(), signal.SIGINT)

        threading.Thread(target=interrupt, daemon=True).start()
        with pytest.raises(KeyboardInterrupt) as raised:
            atoll.connect(profile)
    # A signal that is handled only after the timeout interrupts the creation of that error.
    assert raised.traceback[-1].name == "__enter__"
