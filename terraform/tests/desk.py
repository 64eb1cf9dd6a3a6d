"""An operator's machine: runs the scripts as a shell does, with stand-ins for their tools."""

import contextlib
import json
import os
import select
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from fake_cluster import SCRIPTS, FakeCluster, place

WAIT_SECONDS_MAX = 20  # less than the relay's limit for silence, which must not hide a missed stop
SSH = "ssh admin@node sudo"
NODES = {"eu-a-1": place("eu-a-1") | {"status": f"{SSH} atoll status", "shell": f"{SSH} sh"}}
# Begins each stand-in. `Desk.event` returns what it says.
PRELUDE = f"""#!{sys.executable}
import os, select, signal, sys, time
from pathlib import Path

def say(event):
    global events
    events = os.open("events", os.O_WRONLY)
    os.write(events, event.encode() + b"\\n")

def hang():
    time.sleep({3 * WAIT_SECONDS_MAX})  # the test has failed by then

words = sys.argv[1:]
"""
ATOLL = f"""
if words[0] == "cert":
    sys.exit(not Path(words[-1], "operator.key").write_text("secret"))
if words[0] == "status":
    sys.exit(print({json.dumps(FakeCluster("eu-a-1").status())!r}))
Path("profile").write_text(os.environ["ATOLL_PROFILE"])
"""
TOPOLOGY = 'id = "eu-a-1"\ndc = "eu"\nrack = "a"\naddress = "eu-a-1:7400"\n'
CHANGE = {"before": {"input": TOPOLOGY}, "after": {"input": TOPOLOGY}}
TERRAFORM = {
    "output": json.dumps(NODES),
    "state": "terraform_data.founding\nterraform_data.topology",
    "show": json.dumps(
        {"resource_changes": [{"address": "terraform_data.topology", "change": CHANGE}]}
    ),
    "version": "Terraform v1.7.0",
}


class Desk:
    def __init__(self) -> None:
        self.jobs: list[subprocess.Popen[bytes]] = []
        os.mkfifo("events")
        self.events = os.open("events", os.O_RDONLY | os.O_NONBLOCK)
        Path("bin").mkdir()
        Path("certs").mkdir()
        Path("certs/ca.crt").write_text("root")
        self.install("ssh", Path(__file__).with_name("ssh_stand_in.py").read_text())
        self.install("terraform", f"print({TERRAFORM!r}.get(words[0], ''))")
        self.on_node("")

    def install(self, tool: str, code: str) -> None:
        Path("bin", tool).write_text(PRELUDE + code)
        Path("bin", tool).chmod(0o755)

    def on_node(self, code: str) -> None:
        """Sets what an administrator's `atoll` does."""
        self.install("atoll", ATOLL + code)

    def start(self, *words: str | Path, **options: Any) -> subprocess.Popen[bytes]:
        """Starts a script in its own process group. Its input stays open, as a terminal does."""
        pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
        line = ["env", "--default-signal", SCRIPTS / words[0], *words[1:]]
        job = subprocess.Popen(line, bufsize=0, start_new_session=True, **pipes | options)
        self.jobs.append(job)
        return job

    def event(self) -> str:
        """The next event, or nothing once the stand-ins that have said something have ended."""
        line = b""
        while select.select([self.events], [], [], WAIT_SECONDS_MAX)[0]:
            if (byte := os.read(self.events, 1)) in (b"", b"\n"):
                return line.decode()
            line += byte
        raise TimeoutError("the stand-in has neither ended nor said anything")

    def signal_ssh(self, number: int) -> None:
        os.kill(int(Path("ssh.pid").read_text()), number)


@contextlib.contextmanager
def open_desk(folder: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Desk]:
    monkeypatch.chdir(folder)
    # The scripts and the relay run with this Python.
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    monkeypatch.setenv("PATH", str(folder / "bin"), prepend=os.pathsep)
    for name in "TF_INPUT", "TF_CLI_ARGS", "AWS_CLI_AUTO_PROMPT":
        monkeypatch.delenv(name, raising=False)
    desk = Desk()
    try:
        yield desk
    finally:
        for job in desk.jobs:
            with job, contextlib.suppress(ProcessLookupError):
                os.killpg(job.pid, signal.SIGKILL)
        os.close(desk.events)
