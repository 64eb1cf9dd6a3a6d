"""Paths, subprocesses and polling for the packaging tests."""

import os
import re
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

import pytest

if "ATOLL_SCRATCH" not in os.environ:
    raise RuntimeError("these tests need their own namespaces: start them with packaging/tests/run")

ROOT = Path(__file__).resolve().parents[2]
CHART = ROOT / "packaging/helm/atoll"
DIST = Path(os.environ["ATOLL_DIST"])
PACKAGE = next(DIST.glob("atoll_*.deb"))
TIMEOUT = 600


def scratch():
    path = Path(tempfile.mkdtemp(dir=os.environ["ATOLL_SCRATCH"]))
    path.chmod(0o755)
    return path


def attempt(*command, **options):
    return subprocess.run(
        command, check=False, capture_output=True, text=True, timeout=TIMEOUT, **options
    )


def output(result):
    assert result.returncode == 0, f"{result.args}\n{result.stdout}\n{result.stderr}"
    return result.stdout.strip()


def run(*command, **options):
    return output(attempt(*command, **options))


def wait_for(what, condition):
    deadline = time.monotonic() + TIMEOUT / 2
    while not (value := condition()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.5)
    return value


def skip(reason):
    subprocess.run([ROOT / ".ci/skip", "a packaging test", reason], check=True)
    pytest.skip(reason)


def require(*tools):
    if missing := [tool for tool in tools if not shutil.which(tool)]:
        skip(f"not installed: {', '.join(missing)} (see docs/deploy/packages.md)")


def code_blocks(page, language):
    return re.findall(f"```{language}\n(.*?)```", (ROOT / "docs" / page).read_text(), re.DOTALL)
