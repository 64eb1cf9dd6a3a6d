"""The types that applications see. `cargo xtask lint-scripts` checks this; nothing runs it.

It is outside tests/, which mypy skips. Under --strict, an ignore that hides no error fails.
"""

from typing import assert_type

import atoll


def the_type_narrows_the_data(keys: atoll.Keyspace) -> atoll.TypedValue | None:
    for value in keys.get_typed("key").values:
        if value.type == "hash":
            assert_type(value.data, dict[bytes, bytes])
        elif value.type == "zset":
            assert_type(value.data, dict[bytes, float])
        elif value.type == "list":
            assert_type(value.data, list[bytes])
        elif isinstance(value, atoll.SetValue):
            assert_type(value.data, set[bytes])
        else:
            assert_type(value.data, bytes)
    match keys.touch_typed("cart", 60).single():
        case atoll.MapValue(data=cart):
            assert_type(cart, dict[bytes, bytes])
    return keys.get_typed("key").single()


def a_forgotten_return_is_an_error(keys: atoll.Keyspace) -> None:
    def forgetful(values: list[bytes]) -> None:
        values.sort()

    keys.try_update("key", forgetful)  # type: ignore[arg-type]
    updated = keys.try_update("key", lambda values: atoll.KEEP if values else "new")
    assert_type(updated.value, bytes | None)


async def results_follow_the_arguments(keys: atoll.AsyncKeyspace) -> None:
    assert_type(await keys.apply(atoll.Add("views")), atoll.Added)
    assert_type(await keys.apply(atoll.EditMap("cart", add={"a": 1})), atoll.Edited)
    await keys.batch([atoll.Add("views"), atoll.EditSet("tags", insert=["a"]), atoll.Get("key")])
    numbers = keys.with_codec(atoll.Codec[int](str, int), siblings=max)
    assert_type(await numbers.get("key"), int | None)
    assert_type((await numbers.scan_page()).items, list[tuple[bytes, int]])
    await numbers.set("key", "text")  # type: ignore[arg-type]


def a_transaction_has_the_types_of_its_codec(keys: atoll.Keyspace) -> None:
    assert_type(keys.transact(lambda tx: tx.get("key")), bytes | None)
    assert_type(keys.with_codec(atoll.TEXT).transact(lambda tx: tx.get("key")), str | None)
    texts = keys.with_codec(atoll.TEXT)
    assert_type(keys.transact(lambda tx: tx.keyspace(texts).get("key")), str | None)
    assert_type(texts.transact(lambda tx: tx.keyspace(keys).get("key")), bytes | None)
    keys.batch([atoll.Add("views", keyspace=keys)], atomic=True)
