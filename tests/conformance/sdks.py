"""The suite's side of the drivers. README.md describes their protocol."""

import json
import socket
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from nodes import PATIENCE_SECONDS, Cluster

HERE = Path(__file__).resolve().parent
SOURCES = {"typescript": "test/driver.js", "go": "internal/driver/main.go"}

# Every request has all of these, so that drivers need no defaults.
ARGUMENTS = (
    "key value field ttl renew expiry condition context max once mode cursor session operations"
)
DEFAULTS = dict.fromkeys(ARGUMENTS.split(), "") | {"level": "QUORUM", "timeout": "10"}


class Failure(AssertionError):
    def __init__(
        self,
        call: str,
        error: str,
        may_have_applied: bool,
        detail: str,
        operation: int | None = None,
    ) -> None:
        super().__init__(f"{call}: {error}: {detail}")
        self.kind, self.may_have_applied = error, may_have_applied
        self.detail, self.operation = detail, operation


class Sdk:
    def __init__(self, name: str, folder: Path, cleanup: ExitStack) -> None:
        self.name = name
        channel = socket.socket(fileno=0) if name == "rust" else self.start(folder / name, cleanup)
        channel.settimeout(PATIENCE_SECONDS)
        self.lines = channel.makefile("rwb")

    def start(self, folder: Path, cleanup: ExitStack) -> socket.socket:
        command = [sys.executable, HERE / "driver.py"]
        if self.name in SOURCES:
            source = HERE.parents[1] / "bindings" / self.name / SOURCES[self.name]
            install = [HERE / "install", self.name, source, folder]
            subprocess.run(install, stdin=subprocess.DEVNULL, check=True)
            command = [folder / "run"]
        ours, theirs = socket.socketpair()
        with theirs:
            process = subprocess.Popen(command, stdin=theirs, stdout=theirs)
        cleanup.callback(cleanup.enter_context(process).kill)
        return ours

    def connect(self, cluster: Cluster, urls: list[str] | None = None) -> None:
        """Replace the client. An HTTP client then prefers the first node."""
        gateways = ",".join(urls or cluster.urls)
        self("connect", "", profile=cluster.profile, gateways=gateways, password=cluster.password)

    def __call__(self, op: str, keyspace: str, key: str = "", **arguments: object) -> list[str]:
        request = DEFAULTS | {name: str(value) for name, value in arguments.items()}
        request |= {"op": op, "keyspace": keyspace, "key": key}
        self.lines.write(json.dumps(request).encode() + b"\n")
        self.lines.flush()
        reply = json.loads(self.lines.readline())
        if "ok" not in reply:
            raise Failure(f"{self.name}: {op} {keyspace} {key[:40]!r}", **reply)
        return reply["ok"]

    def fails(self, kind: str, op: str, keyspace: str, key: str, **arguments: object) -> None:
        try:
            result = self(op, keyspace, key, **arguments)
        except Failure as failure:
            self.expect((failure.kind, failure.may_have_applied), (kind, kind == "unknown"))
        else:
            self.expect(result, f"the error {kind}")

    def atomic(self, keyspace: str, *operations: str, **arguments: object) -> list[str]:
        return self("atomic", keyspace, operations=";".join(operations), **arguments)

    def steps(self, key: str, operations: str, **arguments: object) -> list[str]:
        """Run a transaction. In its operations, @ stands for the key."""
        return self("steps", "serial", key, operations=operations.replace("@", key), **arguments)

    def refused(self, keyspace: str, *operations: str, **arguments: object) -> Failure:
        """Return the error of an atomic batch that must be known to have written nothing."""
        try:
            results = self.atomic(keyspace, *operations, **arguments)
        except Failure as failure:
            assert not failure.may_have_applied, failure
            return failure
        raise AssertionError(f"{self.name}: expected an error, found {results!r}")

    def expect(self, found: object, expected: object) -> None:
        assert found == expected, f"{self.name}: expected {expected!r}, found {found!r}"


def at_once(sdks: list[Sdk], work: Callable[[Sdk], object]) -> None:
    with ThreadPoolExecutor(len(sdks)) as threads:
        list(threads.map(work, sdks))
