"""Clients without a profile."""

import asyncio
import os
import tomllib
from pathlib import Path

import atoll
import pytest

PROFILE = Path(os.environ["ATOLL_PROFILE"])


def setting(name: str) -> str | list[str]:
    return tomllib.loads(PROFILE.read_text())[name]


@pytest.fixture
def pems(monkeypatch: pytest.MonkeyPatch) -> dict[str, str]:
    monkeypatch.setenv("ATOLL_PROFILE", "missing.toml")
    names = ["ca", "certificate", "key"]
    return {name: (PROFILE.parent / setting(name)).read_text() for name in names}


def test_credentials_come_from_memory(pems: dict[str, str], key: bytes) -> None:
    options = {"seeds": setting("seeds"), "credentials": atoll.Credentials(**pems), "timeout": 30}
    assert "PRIVATE" not in repr(options)
    with atoll.connect(**options) as client:
        assert client.keyspace().get(key) is None
    asyncio.run(asyncio.run(atoll.connect_async(**options)).close())
    with pytest.raises(atoll.InvalidError, match="key is not PEM"):
        atoll.Client(credentials=atoll.Credentials(**pems | {"key": "client.key"}))


def test_credentials_come_from_the_environment(
    pems: dict[str, str], key: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, pem in pems.items():
        monkeypatch.setenv(f"ATOLL_{name.upper()}_PEM", pem)
    with pytest.raises(atoll.InvalidError, match="ATOLL_SEEDS"):
        atoll.Client()
    atoll.connect(PROFILE).close()
    monkeypatch.setenv("ATOLL_SEEDS", ",".join(setting("seeds")))
    with atoll.connect(timeout=30) as client:
        assert client.keyspace().get(key) is None
