"""Reverse, limited, resumed and segmented scans."""

import atoll
import pytest


@pytest.fixture(scope="module")
def names(rival: atoll.Client) -> list[bytes]:
    names = [b"scans/%d" % number for number in range(7)]
    rival.keyspace("serial").batch(atoll.Set(name, name) for name in names)
    return names


@pytest.mark.parametrize("order", ["forward", "reverse"])
def test_a_scan_is_limited_and_resumed(
    either: atoll.Client, names: list[bytes], order: str
) -> None:
    keys, reverse = either.keyspace("serial"), order == "reverse"
    ordered = sorted(names, reverse=reverse)
    for limit in [0, 3, 8]:
        assert (
            list(keys.keys("scans/", reverse=reverse, limit=limit, page_size=2)) == ordered[:limit]
        )
    middle = keys.scan("scans/", start=names[2], end=names[5], reverse=reverse)
    assert [item.key for item in middle] == ordered[2:5]
    for handle in [keys, keys.with_codec(atoll.TEXT)]:
        pages = [handle.scan_page("scans/", reverse=reverse, page_size=3)]
        while cursor := pages[-1].cursor:
            pages.append(handle.scan_page("scans/", reverse=reverse, cursor=cursor))
        assert [key for page in pages for key, _ in page.items] == ordered
        with pytest.raises(atoll.InvalidError, match="cursor"):
            handle.scan_page("others/", reverse=reverse, cursor=pages[0].cursor)


def test_segments_return_each_key_once(either: atoll.Client, names: list[bytes]) -> None:
    keys = either.keyspace("serial")
    assert [key for index in range(3) for key in keys.keys("scans", segment=(index, 3))] == names
    for wrong in [{"segment": (3, 3)}, {"limit": -1}, {"reverse": True}]:
        with pytest.raises(atoll.InvalidError):
            list(keys.scan(**wrong))
