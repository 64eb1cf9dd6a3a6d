"""The scripts' local child processes: they never prompt, and they stop when the script does."""

import contextlib
import os
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path
from types import FrameType
from typing import NoReturn

# `timeout` signals its child first, and then the process group.
GROUP_SIGNAL_SECONDS_MAX = 0.5


class Interrupted(KeyboardInterrupt):
    def __init__(self, number: int) -> None:
        self.exit_code = 128 + number


def prepare() -> None:
    """Makes SIGHUP and SIGTERM act like Ctrl-C, and turns off the AWS CLI's interactive mode."""

    def interrupt(number: int, _frame: FrameType | None) -> NoReturn:
        raise Interrupted(number)

    for number in signal.SIGHUP, signal.SIGINT, signal.SIGTERM:
        if signal.getsignal(number) != signal.SIG_IGN:  # as under `nohup`
            signal.signal(number, interrupt)
    os.environ["AWS_CLI_AUTO_PROMPT"] = "off"


def run(
    words: Sequence[str | Path], stdout: int | None = None, stderr: int | None = None
) -> subprocess.CompletedProcess[str]:
    """Runs a program without input. If the script is interrupted, the program gets one signal, and
    time to stop: if Terraform is killed, or gets a second signal, it may not save its state."""
    with (
        # This process ends early only if a signal went to the whole group, as with Ctrl-C.
        subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL) as witness,
        subprocess.Popen(
            words, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr, text=True
        ) as child,
    ):
        try:
            output, errors = child.communicate()
        except KeyboardInterrupt:
            with contextlib.suppress(subprocess.TimeoutExpired, KeyboardInterrupt):
                witness.wait(GROUP_SIGNAL_SECONDS_MAX)
            if witness.poll() is None:
                child.terminate()
            wait_for_stop(child)
            raise
    return subprocess.CompletedProcess(words, child.returncode, output, errors)


def wait_for_stop(child: subprocess.Popen[str]) -> None:
    """A second Ctrl-C reaches the child too, which decides whether to give up."""
    while child.returncode is None:
        with contextlib.suppress(KeyboardInterrupt):
            child.communicate()
