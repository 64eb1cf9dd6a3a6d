"""Fixtures. The mock cloud runs in the test process, where tests can inject faults, and requires `isolated`."""

import os
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from desk import Desk, open_desk


@pytest.fixture
def desk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Desk]:
    with open_desk(tmp_path, monkeypatch) as opened:
        yield opened


@pytest.fixture(scope="session")
def mock_server():
    if "MOCK_URL" not in os.environ:
        pytest.fail("these tests need their own network namespace: use `terraform/tests/run full`")
    import mock_cloud  # noqa: F401
    from moto.server import ThreadedMotoServer

    url = urlsplit(os.environ["MOCK_URL"])
    server = ThreadedMotoServer(url.hostname, url.port, verbose=False)
    server.start()
    yield
    server.stop()


@pytest.fixture
def cloud(mock_server):
    """An empty account. Faults other than throttling are off."""
    import mock_faults
    import mock_groups
    from moto.core.base_backend import BackendDict

    BackendDict.reset()
    mock_faults.refused_actions.clear()
    mock_faults.throttled_once.clear()
    mock_faults.disrupted_zones.clear()
    mock_groups.exhausted_zones.clear()
