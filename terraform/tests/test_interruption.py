"""An interrupted script stops its local child processes, and lets Terraform save its state."""

import json
import os
import signal
from pathlib import Path

import pytest
from desk import NODES, TERRAFORM, WAIT_SECONDS_MAX, Desk

# Like Terraform, it stops in its own time after one signal. Then it says how many it got.
SLOW_TO_STOP = f"""
if words[0] != "plan":
    sys.exit(print({TERRAFORM!r}[words[0]]))
signals, wakeup = os.pipe()
os.set_blocking(wakeup, False)
signal.set_wakeup_fd(wakeup)
for number in signal.SIGINT, signal.SIGTERM:
    signal.signal(number, lambda *_: None)
say("started")
os.read(signals, 1)
say("got a second signal" if select.select([signals], [], [], 1.5)[0] else "saved")
Path("saved").touch()
"""


@pytest.mark.parametrize(
    ("script", "number", "to_group"),
    [
        ("change-nodes", signal.SIGINT, True),
        ("change-nodes", signal.SIGTERM, True),
        ("change-nodes", signal.SIGHUP, False),
        ("preflight", signal.SIGTERM, False),
    ],
)
def test_terraform_gets_one_signal_and_time_to_stop(
    desk: Desk, script: str, number: int, to_group: bool
) -> None:
    for tool in "aws", "ssh", "atoll":
        desk.install(tool, "print('aws-cli/2.12 OpenSSH_9.2 atoll 0.1')")
    desk.install("terraform", SLOW_TO_STOP)
    job = desk.start(script)
    assert desk.event() == "started"
    os.kill(-job.pid if to_group else job.pid, number)
    assert job.wait(WAIT_SECONDS_MAX) > 0 and Path("saved").exists()
    assert desk.event() == "saved"


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
def test_fill_secrets_uploads_no_part_of_a_secret(desk: Desk, number: int) -> None:
    nodes = {name: node | {"region": "r", "secret": "s"} for name, node in NODES.items()}
    outputs = {"topology": {"value": 'cluster = "shop"'}, "nodes": {"value": nodes}}
    desk.install("terraform", f"print({json.dumps(outputs)!r})")
    # It reads on only once the script has closed the pipe, which is too small for this secret.
    Path("certs/eu-a-1.crt").write_bytes(bytes(4 << 20))
    desk.install(
        "aws",
        """
os.read(0, 1)
say("started")
closed = select.poll()
closed.register(0, select.POLLHUP)
closed.poll()
say("uploaded")""",
    )
    job = desk.start("fill-secrets", "--replace-ca")
    assert desk.event() == "started"
    job.send_signal(number)
    assert desk.event() == ""
    assert b"interrupted" in job.communicate(timeout=WAIT_SECONDS_MAX)[1]
