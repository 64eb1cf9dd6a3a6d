"""Queries and patches through both clients and codecs. tests/conformance covers their rules."""

from decimal import Decimal
from typing import Any

import atoll
import pytest


def test_a_query_follows_patches(either: atoll.Client, key: bytes) -> None:
    raw, owner = either.keyspace("stock"), key.decode()
    orders = raw.with_codec(atoll.JSON)
    first, second = key + b"1", key + b"2"
    for name, total in ((first, 2), (second, Decimal("2.00000000000000001"))):
        raw.patch(name, {"owner": owner, "total": total}, create=True, if_absent=True)
    assert list(raw.query_keys("by_owner", eq=[owner], gt=2)) == [second]
    order = orders.patch(first, [{"op": "increment", "path": "/total", "value": 1}])
    assert order == {"owner": owner, "total": 3}
    assert list(orders.query("by_owner", eq=[owner], reverse=True, limit=1)) == [(first, order)]
    assert orders.query_page("by_owner", eq=[owner, 3.0]).items == [(first, order)]


def test_an_undecodable_result_says_that_the_patch_applied(rival: atoll.Client, key: bytes) -> None:
    numbers = rival.keyspace("stock").with_codec(atoll.Codec(str, int))
    with pytest.raises(atoll.DecodeError) as raised:
        numbers.patch(key, {}, create=True)
    assert raised.value.may_have_applied
    assert numbers.raw.get(key) == b"{}"


@pytest.mark.parametrize("bounds", [{"eq": "open"}, {"eq": [None]}, {"gt": [1]}, {"start": 1}])
def test_a_mistake_does_not_widen_a_query(rival: atoll.Client, bounds: dict[str, Any]) -> None:
    with pytest.raises(TypeError):
        rival.keyspace("stock").query("by_owner", **bounds)


@pytest.mark.parametrize("number", [float("nan"), Decimal("-Infinity")])
def test_numbers_must_be_finite(rival: atoll.Client, number: float | Decimal) -> None:
    with pytest.raises(atoll.InvalidError, match="finite"):
        atoll.Patch("key", {"list": [number]})
    with pytest.raises(atoll.InvalidError, match="finite"):
        rival.keyspace("stock").query("by_owner", lt=number)
