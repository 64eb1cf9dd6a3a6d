"""The generator of the blocking client, and whether its committed output is current."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
COMMAND = "bindings/python/generate_blocking.py"
SOURCE = "bindings/python/atoll/aio.py"
TARGET = "bindings/python/atoll/blocking.py"

ASYNCHRONOUS = '''"""The asyncio client."""

from collections.abc import AsyncIterator, Callable

from . import _loop


class AsyncKeyspace:
    async def pair(
        self, first: Callable[[], bytes], second: Callable[[], bytes]
    ) -> "list[AsyncKeyspace]":
        """Like AsyncClient.pair()."""
        async with self.lease():
            return ["é", await first(), await second()]

    async def items(self) -> AsyncIterator[bytes]:
        page = await _loop.run(
            self.raw._connection, self.request
        )
        async for item in page:
            yield item
'''

BLOCKING = f'''# Generated from aio.py by `{COMMAND}`. Do not edit.
"""The blocking client."""

from collections.abc import Callable, Iterator


class Keyspace:
    def pair(self, first: Callable[[], bytes], second: Callable[[], bytes]) -> "list[Keyspace]":
        """Like Client.pair()."""
        with self.lease():
            return ["é", first(), second()]

    def items(self) -> Iterator[bytes]:
        page = self.raw._connection.run(self.request)
        yield from page
'''


@pytest.fixture(autouse=True)
def require_ruff() -> None:
    if shutil.which("ruff") is None:
        reason = "it needs ruff"
        subprocess.run([ROOT / ".ci/skip", "the generator of blocking.py", reason], check=True)
        pytest.skip(reason)


@pytest.fixture
def copy(tmp_path: Path) -> Path:
    """A repository with the generator and a small client."""
    (tmp_path / SOURCE).parent.mkdir(parents=True)
    for name in (COMMAND, "ruff.toml"):
        shutil.copy(ROOT / name, tmp_path / name)
    (tmp_path / SOURCE).write_bytes(ASYNCHRONOUS.encode())
    (tmp_path / TARGET).write_bytes(BLOCKING.encode())
    return tmp_path


def generate(root: Path, *arguments: str, **environment: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, root / COMMAND, *arguments]
    return subprocess.run(
        command, capture_output=True, text=True, env=os.environ | environment, check=False
    )


def append(path: Path, line: str) -> None:
    path.write_bytes(path.read_bytes() + f"\n\n{line}\n".encode())


def test_the_committed_client_is_current() -> None:
    result = generate(ROOT, "--check")
    assert result.returncode == 0, result.stderr


def test_code_types_and_docstrings_are_translated(copy: Path) -> None:
    (copy / TARGET).unlink()
    assert COMMAND in generate(copy, "--check").stderr
    assert generate(copy).returncode == 0
    assert (copy / TARGET).read_bytes().decode() == BLOCKING


@pytest.mark.parametrize("edited", [SOURCE, TARGET])
def test_a_stale_client_is_rejected_until_it_is_generated(copy: Path, edited: str) -> None:
    append(copy / edited, "LIMIT = 1")
    before = (copy / TARGET).read_bytes()
    result = generate(copy, "--check")
    assert result.returncode == 1 and f"run `{COMMAND}`" in result.stderr
    assert (copy / TARGET).read_bytes() == before
    assert generate(copy).returncode == 0
    assert generate(copy, "--check").returncode == 0


@pytest.mark.parametrize(
    "line",
    [
        "import asyncio",
        "mirror = AsyncMirror()",
        "first = anext(items)",
        "items = pager.__aiter__()",
        "_loop.wake()",
        '"""Remember to await it."""',
        "# Runs on the event loop.",
    ],
)
def test_what_has_no_translation_is_an_error(copy: Path, line: str) -> None:
    append(copy / SOURCE, line)
    result = generate(copy)
    assert result.returncode == 1 and f"cannot translate `{line}`" in result.stderr
    assert (copy / TARGET).read_bytes().decode() == BLOCKING


@pytest.mark.parametrize("line", ["limit = = 1", "limit = ("])
def test_invalid_syntax_is_an_error(copy: Path, line: str) -> None:
    append(copy / SOURCE, line)
    result = generate(copy)
    assert result.returncode == 1 and result.stderr.startswith("error: aio.py is not valid Python")
    assert (copy / TARGET).read_bytes().decode() == BLOCKING


def test_a_missing_ruff_is_named(copy: Path) -> None:
    assert "pip install ruff" in generate(copy, PATH=str(copy)).stderr
