"""Starts PostgreSQL for the Python benchmarks and tests. It listens only on a Unix socket."""

import os
import pwd
import shutil
import signal
import subprocess
import time
from contextlib import ExitStack
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from clusters import Failure

START_SECONDS_MAX = 120
COMMAND_SECONDS_MAX = 3600


@cache
def programs() -> Path | None:
    """The folder of the server on the `PATH`, or else of Debian's newest one."""
    debian = Path("/usr/lib/postgresql").glob("*/bin/initdb")
    found = shutil.which("initdb") or max(debian, key=lambda at: float(at.parts[-3]), default=None)
    return Path(found).resolve().parent if found else None


def program(name: str) -> Path:
    if not (folder := programs()):
        raise Failure("PostgreSQL's server is not installed")
    return folder / name


def literal(text: str) -> str:
    """A string constant of SQL."""
    return "'" + text.replace("'", "''") + "'"


class Postgres:
    """A new server, or a standby of `primary`, which runs until `stack` closes.

    Under root it runs as `nobody`, who must be able to reach its programs and the folder `parent`.
    """

    def __init__(
        self,
        stack: ExitStack,
        *settings: str,
        parent: Path | None = None,
        primary: Postgres | None = None,
    ) -> None:
        self.folder = Path(stack.enter_context(TemporaryDirectory(prefix="pg-", dir=parent)))
        # An inherited variable could name another server.
        env = {key: text for key, text in os.environ.items() if not key.startswith("PG")}
        self.env = env | {"PGHOST": str(self.folder), "PGUSER": "postgres", "LC_ALL": "C"}
        self.env["PGCLIENTENCODING"] = "UTF8"
        log = self.folder / "log"
        options: dict[str, Any] = {"cwd": self.folder, "env": self.env}
        if os.geteuid() == 0:
            owner = pwd.getpwnam("nobody")
            os.chown(self.folder, owner.pw_uid, owner.pw_gid)
            options |= {"user": owner.pw_uid, "group": owner.pw_gid, "extra_groups": []}
        options["stdout"] = options["stderr"] = stack.enter_context(log.open("a"))
        if primary:
            setup = ["pg_basebackup", "--host", str(primary.folder), "-R", "--checkpoint=fast"]
        else:
            setup = ["initdb", "--username=postgres", "--auth=trust", "--encoding=UTF8"]
        create: list[str | Path] = [program(setup[0]), *setup[1:], "--no-sync", "-D", "data"]
        if subprocess.call(create, timeout=START_SECONDS_MAX, **options):
            raise Failure(f"{setup[0]} failed:\n{log.read_text()[-2000:]}")
        command: list[str | Path] = [program("postgres"), "-D", "data", "-k", self.folder, "-h", ""]
        command += [f"--{setting}" for setting in settings]
        self.process = stack.enter_context(subprocess.Popen(command, **options))
        # An immediate shutdown, since the data is discarded.
        stack.callback(self.process.send_signal, signal.SIGQUIT)
        deadline = time.monotonic() + START_SECONDS_MAX
        while subprocess.call([program("pg_isready"), "--quiet"], env=self.env):
            if self.process.poll() is not None or time.monotonic() > deadline:
                raise Failure(f"PostgreSQL did not start:\n{log.read_text()[-2000:]}")
            time.sleep(0.1)  # bounded poll: START_SECONDS_MAX

    def client(self, name: str, *arguments: str, stdin: str = "") -> str:
        """The output of one of PostgreSQL's client programs, which must succeed."""
        done = subprocess.run(
            [program(name), *arguments],
            input=stdin,
            env=self.env,
            capture_output=True,
            encoding="utf-8",
            check=False,
            timeout=COMMAND_SECONDS_MAX,
        )
        if done.returncode:
            raise Failure(f"{name} failed:\n{done.stdout[-500:]}{done.stderr[-2000:]}")
        return done.stdout

    def sql(self, script: str) -> str:
        """The rows of all statements, one per line. The first error ends the script."""
        return self.client("psql", "-XqAt", "--set=ON_ERROR_STOP=1", stdin=script).rstrip("\n")
