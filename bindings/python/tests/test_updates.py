"""try_update(), the deadline of updates, and handles with a codec."""

import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import atoll
import pytest

KEYSPACES = ["default", "merging", "serial"]


@pytest.mark.parametrize("keyspace", KEYSPACES)
def test_only_delete_deletes(either: atoll.Client, key: bytes, keyspace: str) -> None:
    keys = either.keyspace(keyspace)

    def refuse(_: list[bytes]) -> bytes:
        raise atoll.StaleContextError("from the function")

    assert keys.try_update(key, lambda _: atoll.DELETE) == atoll.Updated(None, False)
    assert keys.try_update(key, lambda _: "a") == atoll.Updated(b"a", True)
    before = keys.get_versions(key).values
    assert keys.try_update(key, lambda _: atoll.KEEP, ttl=60) == atoll.Updated(b"a", False)
    with pytest.raises(TypeError, match="returned None"):
        keys.try_update(key, lambda _: None)
    with pytest.raises(atoll.StaleContextError, match="from the function"):
        keys.try_update(key, refuse)
    with pytest.raises(atoll.DecodeError):
        keys.with_codec(atoll.JSON).try_update(key, lambda _: atoll.DELETE)
    assert keys.get_versions(key).values == before
    assert keys.try_update(key, lambda _: atoll.DELETE) == atoll.Updated(None, True)
    assert keys.get(key) is None


@pytest.mark.parametrize("keyspace", KEYSPACES)
def test_one_deadline_covers_all_rounds(
    either: atoll.Client,
    rival: atoll.Client,
    key: bytes,
    keyspace: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    rounds = []
    # Each round takes 11 of the client's 30 seconds.
    monkeypatch.setattr("atoll._update.time", SimpleNamespace(monotonic=lambda: 11 * len(rounds)))

    def overtaken(values: list[bytes]) -> str:
        rounds.append(values)
        rival.keyspace(keyspace).put(key, str(len(rounds)))
        return "ours"

    leaves_siblings = keyspace == "default"
    with pytest.raises(atoll.ConflictError if leaves_siblings else atoll.DeadlineError) as raised:
        either.keyspace(keyspace).update(key, overtaken)
    assert len(rounds) == 3
    assert raised.value.retryable and raised.value.may_have_applied == leaves_siblings


def test_a_serial_update_does_not_fail_on_a_stale_read(rival: atoll.Client, key: bytes) -> None:
    keys = rival.keyspace("serial")

    def double(values: list[bytes]) -> bytes:
        if not values:
            keys.set(key, "a")
        return values[0] * 2

    assert keys.try_update(key, double, level="ONE").value == b"aa"


def test_reads_follow_the_rule_and_updates_see_every_sibling(
    either: atoll.Client, key: bytes
) -> None:
    keys = either.keyspace()
    keys.put(key, "2")
    keys.put(key, "1")
    with pytest.raises(atoll.SiblingsError):
        keys.with_codec(atoll.JSON).get(key)
    for rule, value in [(sum, 3), ("newest", 1)]:
        numbers = keys.with_codec(atoll.JSON, siblings=rule)
        assert numbers.get(key) == numbers.touch(key, 60) == value
        assert numbers.get_many([key, key + b"?"]) == [value, None]
        assert numbers.try_update(key, lambda _: atoll.KEEP).value == value
    assert list(numbers.scan(key)) == [(key, 1)]
    assert numbers.try_update(key, lambda values: values).value == [2, 1]
    assert keys.get(key) == b"[2,1]"


def test_wrong_codecs_and_values_write_nothing(either: atoll.Client, key: bytes) -> None:
    keys = either.keyspace()
    with pytest.raises(atoll.InvalidError, match="newest"):
        keys.with_codec(atoll.JSON, siblings="latest")
    with pytest.raises(TypeError):
        keys.with_codec("json")
    with pytest.raises(ValueError):
        keys.with_codec(atoll.JSON).set(key, float("nan"))
    with pytest.raises(TypeError):
        keys.with_codec(atoll.JSON).try_update(key, lambda _: None)
    assert keys.get(key) is None


def test_the_first_program_works_with_two_writers(monkeypatch: pytest.MonkeyPatch) -> None:
    page = (Path(__file__).parents[3] / "docs/clients/python.md").read_text()
    program = re.search(r"```python\n(.*?)```", page, re.DOTALL)[1]
    monkeypatch.setattr(atoll, "connect", lambda: atoll.Client(timeout=30))

    def run(writer: int) -> None:
        exec(program.replace('"Ada"', f'"Ada {writer}"'), {})  # noqa: S102

    with ThreadPoolExecutor(2) as writers:
        list(writers.map(run, range(6)))
