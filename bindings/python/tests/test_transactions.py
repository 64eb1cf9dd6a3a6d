"""Atomic batches and transact(), in the serial keyspace that tests/cluster/languages.rs creates."""

import asyncio
import pickle
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import atoll
import pytest


@pytest.fixture
def keys() -> Iterator[atoll.Keyspace]:
    with atoll.Client(timeout=30) as client:
        yield client.keyspace("serial")


def test_an_atomic_batch_with_an_id_commits_once(either: atoll.Client, key: bytes) -> None:
    keys, once = either.keyspace("serial"), uuid.UUID(atoll.request_id())
    order = [atoll.Check(key, if_version=None), atoll.Set(key + b"a", "x"), atoll.Add(key + b"n")]
    first = keys.batch(order, atomic=True, once=once)
    assert first == keys.batch(iter(order), atomic=True, once=once)
    assert (first[0], first[2].sum) == (None, 1)
    found, typed = keys.batch([atoll.Get(key + b"a"), atoll.GetTyped(key + b"n")], atomic=True)
    assert (found.version, typed.single().data) == (first[1].version, b"1")


def test_an_error_has_the_class_of_its_cause_and_the_index(
    keys: atoll.Keyspace, key: bytes
) -> None:
    version = keys.set(key, "5").version
    for failing, details in [
        (atoll.Check(key, if_absent=True), (version, None)),
        (atoll.Add(key, -6, at_least=0), (None, 5)),
    ]:
        with pytest.raises(atoll.ConditionFailedError) as failed:
            keys.batch([atoll.Set(key + b"a", "x"), failing], atomic=True)
        error = pickle.loads(pickle.dumps(failed.value))
        assert (error.operation, error.may_have_applied) == (1, False)
        assert (error.version, error.value) == details
    keys.set(key, "text")
    with pytest.raises(atoll.WrongTypeError) as wrong:
        keys.batch([atoll.Add(key), atoll.Set(key + b"a", "x")], atomic=True)
    assert (wrong.value.operation, keys.get(key + b"a")) == (0, None)
    with pytest.raises(atoll.ConditionFailedError) as alone:
        keys.check(key, if_absent=True)
    assert alone.value.operation is None


def test_wrong_operations_and_options_write_nothing(keys: atoll.Keyspace, key: bytes) -> None:
    write, other = atoll.Set(key, "x"), key + b"a"
    for wrong in [
        atoll.Check(other),
        atoll.Touch(other, 5),
        atoll.EditSet(other),
        atoll.EditSet(other, insert=["a"]),
        atoll.Add(other, once=atoll.request_id()),
    ]:
        with pytest.raises(atoll.InvalidError):
            keys.batch([write, wrong], atomic=True)
    for options in [{"once": atoll.request_id()}, {"atomic": True, "once": uuid.uuid4()}]:
        with pytest.raises(atoll.InvalidError):
            keys.batch([write], **options)
    assert keys.get(key) is None


def test_a_collection_is_not_read_as_a_string(keys: atoll.Keyspace, key: bytes) -> None:
    keys.edit_set(key, insert=["a"])
    for read in [
        lambda: keys.batch([atoll.Get(key)], atomic=True),
        lambda: keys.transact(lambda tx: tx.get(key)),
    ]:
        with pytest.raises(atoll.WrongTypeError) as wrong:
            read()
        assert not wrong.value.may_have_applied
    assert keys.batch([atoll.GetTyped(key)], atomic=True)[0].single().data == {b"a"}


def test_a_transaction_reads_its_own_writes(keys: atoll.Keyspace, key: bytes) -> None:
    def move(tx: atoll.Transaction) -> list[bytes | None]:
        tx.set(key + b"a", tx.get(key), ttl=3600)
        tx.delete(key)
        return [tx.get(key), tx.get(key + b"a"), keys.get(key + b"a")]

    keys.set(key, "")
    assert keys.transact(move) == [None, b"", None]
    assert keys.get(key) is None
    assert keys.get_versions(key + b"a").values[0].expires_at


def test_an_exception_counts_only_if_the_gets_belong_to_one_state(
    keys: atoll.Keyspace, key: bytes
) -> None:
    def fail(tx: atoll.Transaction) -> None:
        first = tx.get(key)
        if first is None:
            keys.batch([atoll.Set(key, "1"), atoll.Set(key + b"a", "1")], atomic=True)
        tx.set(key + b"b", "x")
        raise LookupError(first, tx.get(key + b"a"))

    with pytest.raises(LookupError) as raised:
        keys.transact(fail)
    assert (raised.value.args, keys.get(key + b"b")) == ((b"1", b"1"), None)


def test_the_timeout_covers_all_rounds_and_the_function(keys: atoll.Keyspace, key: bytes) -> None:
    def overtaken(tx: atoll.Transaction) -> None:
        tx.get(key)
        keys.add(key)
        tx.set(key + b"a", "x")

    def slow(tx: atoll.Transaction) -> None:
        tx.set(key + b"a", "x")
        time.sleep(0.1)

    with pytest.raises(atoll.ConditionFailedError):
        keys.transact(overtaken, timeout=3)
    with pytest.raises(atoll.DeadlineError):
        keys.transact(slow, timeout=0.05)
    assert int(keys.get(key)) > 1
    assert keys.get(key + b"a") is None


def test_a_transaction_cannot_be_used_after_its_function(keys: atoll.Keyspace, key: bytes) -> None:
    tx = keys.transact(lambda tx: tx)
    for use in [lambda: tx.get(key), lambda: tx.set(key, "x"), lambda: tx.delete(key)]:
        with pytest.raises(atoll.InvalidError, match="has ended"):
            use()


def test_threads_and_tasks_lose_no_increment(keys: atoll.Keyspace, key: bytes) -> None:
    def increment(tx: atoll.CodecTransaction[int]) -> None:
        tx.set(key, (tx.get(key) or 0) + 1)

    async def increment_both(tx: atoll.AsyncCodecTransaction[int]) -> None:
        first, second = await asyncio.gather(tx.get(key), tx.get(key + b"a"))
        tx.set(key, (first or 0) + 1)
        tx.set(key + b"a", (second or 0) + 1)

    async def tasks() -> None:
        async with atoll.AsyncClient(timeout=30) as client:
            numbers = client.keyspace("serial").with_codec(atoll.JSON)
            await asyncio.gather(*(numbers.transact(increment_both) for _ in range(6)))

    with ThreadPoolExecutor(3) as threads:
        done = threads.map(keys.with_codec(atoll.JSON).transact, [increment] * 6)
        asyncio.run(tasks())
        list(done)
    assert keys.get_many([key, key + b"a"], level="QUORUM") == [b"12", b"6"]


def test_a_function_whose_code_has_not_run_is_refused(keys: atoll.Keyspace, key: bytes) -> None:
    def generator(tx: atoll.Transaction):
        yield tx.set(key, "x")

    async def coroutine(tx: atoll.Transaction) -> None:
        tx.set(key, "x")

    async def async_generator(tx: atoll.Transaction):
        yield tx.set(key, "x")

    def half(tx: atoll.Transaction):
        tx.set(key, "x")
        return map(tx.delete, [key + b"a"])

    for function in (generator, coroutine, async_generator, half):
        for handle in (keys, keys.with_codec(atoll.TEXT)):
            with pytest.raises(atoll.InvalidError, match="has not run"):
                handle.transact(function)
    assert keys.get(key) is None


@pytest.mark.parametrize("has_started", [False, True])
def test_a_function_that_ends_before_its_task_is_refused(
    keys: atoll.Keyspace, key: bytes, has_started: bool
) -> None:
    tasks = []

    async def detach(tx: atoll.AsyncTransaction) -> None:
        tx.set(key, "x")
        tasks.append(asyncio.create_task(tx.get(key + b"a")))
        if has_started:
            await asyncio.sleep(0)

    async def cancel(tx: atoll.AsyncTransaction) -> None:
        await detach(tx)
        tasks[-1].cancel()

    async def run() -> None:
        async with atoll.AsyncClient(timeout=30) as client:
            with pytest.raises(atoll.InvalidError, match="ended before its tasks"):
                await client.keyspace("serial").transact(detach)
            with pytest.raises(atoll.InvalidError, match="has ended"):
                await tasks[0]
            assert keys.get(key) is None
            await client.keyspace("serial").transact(cancel)

    asyncio.run(run())
    assert keys.get(key) == b"x"


def test_a_failed_bound_names_its_key_and_is_not_retried(keys: atoll.Keyspace, key: bytes) -> None:
    calls = []

    def buy(tx: atoll.Transaction) -> None:
        calls.append(tx.get_many([key + b"a", key + b"b"]))
        tx.add(key, -1, at_least=0)

    with pytest.raises(atoll.ConditionFailedError) as failed:
        keys.transact(buy)
    assert (failed.value.key, failed.value.value, calls) == (key, 0, [[None, None]])


def test_the_limit_of_keys_fails_the_call_that_exceeds_it(keys: atoll.Keyspace, key: bytes) -> None:
    def fill(tx: atoll.Transaction) -> None:
        for number in range(100):
            tx.set(key + b"%d" % number, "x")
        with pytest.raises(atoll.InvalidError):
            tx.get(key)

    with pytest.raises(atoll.InvalidError, match="at most 100 keys"):
        keys.transact(fill)
    assert keys.get(key + b"0") is None


def test_views_have_their_own_keys_and_codecs(key: bytes) -> None:
    async def run() -> None:
        async with atoll.AsyncClient(timeout=30) as client:
            orders, stock = client.keyspace("serial"), client.keyspace("stock")
            await orders.batch([atoll.Add(key, 5, keyspace=stock)], atomic=True)

            async def buy(tx: atoll.AsyncTransaction) -> int:
                counts = tx.keyspace(stock.with_codec(atoll.JSON))
                tx.set(key, "tea")
                counts.add(key, -3, at_least=0)
                return await counts.get(key)

            assert await orders.transact(buy) == 2
            with pytest.raises(atoll.ConditionFailedError) as failed:
                await orders.transact(buy)
            assert (failed.value.keyspace, failed.value.key) == ("stock", key)
            gets = [atoll.Get(key), atoll.Get(key, keyspace="stock")]
            found = await orders.batch(gets, atomic=True)
            assert [versions.single() for versions in found] == [b"tea", b"2"]

    asyncio.run(run())


def test_a_keyspace_that_does_not_fit_is_refused(
    keys: atoll.Keyspace, rival: atoll.Client, key: bytes
) -> None:
    foreign = rival.keyspace("stock")
    for call, cause in [
        (lambda: keys.batch([atoll.Add(key, keyspace=foreign)], atomic=True), "another client"),
        (lambda: keys.transact(lambda tx: tx.keyspace(foreign).add(key)), "another client"),
        (lambda: keys.apply(atoll.Add(key, keyspace="stock")), "only an atomic batch"),
    ]:
        with pytest.raises(atoll.InvalidError, match=cause):
            call()
    with pytest.raises(TypeError, match="without a codec"):
        keys.batch([atoll.Add(key, keyspace=keys.with_codec(atoll.JSON))], atomic=True)
    assert (keys.get(key), foreign.get(key)) == (None, None)
