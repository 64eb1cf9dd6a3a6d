"""Commands on a node: what passes through, and that they stop without seeing the end of their input."""

import os
import pty
import signal
import subprocess
import sys
from pathlib import Path

import pytest
import relay
import remote
from desk import WAIT_SECONDS_MAX, Desk
from fake_cluster import SCRIPTS

WORK = 'say("started"); hang()'
STORE = 'sys.stdin.buffer.read(1); say("started"); sys.stdin.buffer.read(); say("stored")'
SILENCE_SECONDS = 3
IMPATIENT = f"""import runpy, sys
sys.path.insert(0, {str(SCRIPTS)!r})
import relay
relay.SILENCE_SECONDS_MAX = {SILENCE_SECONDS}
runpy.run_module("admin_command", run_name="__main__")"""


def start_storing(desk: Desk, *words: str) -> subprocess.Popen[bytes]:
    job = desk.start(*words)
    assert job.stdin
    job.stdin.write(b"half")
    assert desk.event() == "started"
    return job


def key_is_gone() -> bool:
    return not Path(Path("profile").read_text()).parent.exists()


def test_arguments_files_input_output_and_exit_code_pass_through(desk: Desk) -> None:
    desk.on_node("""
folder = Path(os.environ["ATOLL_PROFILE"]).parent
assert (folder / "ca.crt").read_text() == "root"
assert (folder / "operator.key").stat().st_mode & 0o777 == 0o600
assert list(map(os.fsencode, words)) == [b"set", b"it's $a\\n\\xff", b""]
while chunk := os.read(0, 5000):
    sys.stdout.buffer.write(chunk)
print("done", file=sys.stderr)
sys.exit(3)""")
    value = os.urandom(3 << 20)
    job = desk.start("atoll", "set", os.fsdecode(b"it's $a\n\xff"), "")
    assert job.communicate(value, WAIT_SECONDS_MAX) == (value, b"done\n")
    assert job.returncode == 3 and key_is_gone()


def test_a_command_ends_while_its_input_is_open(desk: Desk) -> None:
    assert desk.start("atoll", "get").wait(WAIT_SECONDS_MAX) == 0


def test_the_input_that_nohup_leaves_is_empty(desk: Desk) -> None:
    desk.on_node("sys.exit(len(sys.stdin.read()))")
    with open(os.devnull, "wb") as unreadable:
        assert desk.start("atoll", "get", stdin=unreadable).wait(WAIT_SECONDS_MAX) == 0


def test_a_closed_input_is_empty(desk: Desk) -> None:
    desk.on_node("sys.exit(len(sys.stdin.read()))")
    job = desk.start("atoll", "get", preexec_fn=lambda: os.close(0))
    assert job.wait(WAIT_SECONDS_MAX) == 0


def test_a_closed_output_reaches_the_command(desk: Desk) -> None:
    desk.on_node("try:\n  while os.write(1, bytes(999)): pass\nexcept BrokenPipeError: sys.exit(4)")
    job = desk.start("atoll", "scan")
    assert job.stdout and job.stdout.read(1)
    job.stdout.close()
    assert job.wait(WAIT_SECONDS_MAX) == 4


@pytest.mark.parametrize("to_group", [True, False])
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGKILL])
def test_a_signal_stops_the_command_before_its_input_ends(
    desk: Desk, number: int, to_group: bool
) -> None:
    desk.on_node(STORE)
    job = start_storing(desk, "atoll", "set")
    os.kill(-job.pid if to_group else job.pid, number)
    job.communicate(timeout=WAIT_SECONDS_MAX)  # the signal also ends the program that feeds it
    assert desk.event() == "" and key_is_gone()
    assert job.returncode == (-number if number == signal.SIGKILL else 128 + number)


def test_ctrl_c_returns_once_the_command_has_stopped(desk: Desk) -> None:
    desk.on_node("signal.signal(signal.SIGTERM, signal.SIG_IGN); " + STORE)
    job = start_storing(desk, "atoll", "set")
    os.killpg(job.pid, signal.SIGINT)
    assert job.wait(WAIT_SECONDS_MAX) == 130 and key_is_gone()
    assert desk.event() == ""


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_change_nodes_stops_its_command(desk: Desk, number: int) -> None:
    desk.on_node(WORK)
    job = desk.start("change-nodes", "--yes")
    assert desk.event() == "started"
    job.send_signal(number)
    assert desk.event() == ""
    assert b"interrupted. Run this again" in job.communicate(timeout=WAIT_SECONDS_MAX)[1]


def test_a_lost_connection_is_not_the_end_of_the_input(desk: Desk) -> None:
    desk.on_node(STORE)
    job = start_storing(desk, "atoll", "set")
    desk.signal_ssh(signal.SIGKILL)
    assert desk.event() == ""
    assert job.wait(WAIT_SECONDS_MAX) == 255


def test_a_killed_relay_is_not_the_end_of_the_input(desk: Desk) -> None:
    desk.on_node('Path("relay.pid").write_text(str(os.getppid())); ' + STORE)
    job = start_storing(desk, "atoll", "set")
    os.kill(int(Path("relay.pid").read_text()), signal.SIGKILL)
    assert desk.event() == ""
    assert job.wait(WAIT_SECONDS_MAX) != 0


def test_a_silent_connection_stops_the_command(desk: Desk) -> None:
    desk.on_node("signal.signal(signal.SIGTERM, lambda *_: sys.exit(0)); " + STORE)
    job = start_storing(desk, sys.executable, "-c", IMPATIENT, "set")
    desk.signal_ssh(signal.SIGSTOP)
    assert desk.event() == ""
    desk.signal_ssh(signal.SIGCONT)
    assert job.wait(WAIT_SECONDS_MAX) == 255
    assert job.communicate(timeout=WAIT_SECONDS_MAX)[1] == relay.STOPPED


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGSTOP])
def test_full_pipes_do_not_hide_a_lost_connection(desk: Desk, number: int) -> None:
    desk.on_node(
        'os.read(0, 1); os.write(1, bytes(99_999)); say("started"); os.write(1, bytes(9**8))'
    )
    with open("/dev/zero", "rb") as endless:
        desk.start(sys.executable, "-c", IMPATIENT, "load", stdin=endless)
    assert desk.event() == "started"
    desk.signal_ssh(number)
    assert desk.event() == ""


def test_full_pipes_do_not_stop_a_slow_command(desk: Desk) -> None:
    desk.on_node(f"""
signal.signal(signal.SIGALRM, lambda *_: os._exit(5))
signal.alarm({SILENCE_SECONDS + 2})
say("started")
os.write(1, bytes(9**8))""")
    with open("/dev/zero", "rb") as endless:
        job = desk.start(sys.executable, "-c", IMPATIENT, "load", stdin=endless)
    assert [desk.event(), desk.event()] == ["started", ""]
    job.communicate(timeout=WAIT_SECONDS_MAX)
    assert job.returncode == 5


def test_a_closed_terminal_is_not_the_end_of_the_input(desk: Desk) -> None:
    desk.on_node(STORE)
    keyboard, terminal = pty.openpty()
    job = desk.start("atoll", "set", stdin=terminal)
    os.close(terminal)
    os.write(keyboard, b"half\n")
    assert desk.event() == "started"
    os.close(keyboard)
    assert desk.event() == ""
    assert b"cannot read the input" in job.communicate(timeout=WAIT_SECONDS_MAX)[1]


def test_a_request_that_is_cut_off_runs_nothing() -> None:
    script = remote.bootstrap()
    for end in [n + 1 for n, byte in enumerate(script) if byte in b"'\""] + [len(script) - 2]:
        done = subprocess.run(["sh"], input=script[:end], capture_output=True, check=False)
        assert done.returncode != 0 and done.stdout == b""
    whole = relay.frame(relay.START, b"{}")
    for end in range(len(whole)):
        assert list(relay.frames(iter([whole[:end], b""]).__next__)) == []
