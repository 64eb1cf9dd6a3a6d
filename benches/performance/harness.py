"""Starts servers, measures their CPU time, and runs stores in alternating rounds."""

import os
import re
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from math import nan
from pathlib import Path
from tempfile import NamedTemporaryFile, TemporaryDirectory

from clusters import cpu_seconds, note

IN_FLIGHT = 64
VALUE_BYTES = 1024
# memcaslap needs a multiple of 1,024 keys for each connection.
KEYS_AT_ONE = IN_FLIGHT * 1024
# Few enough that loadgen learns most of their contexts during its warm-up.
KEYS_REPLICATED = 10_000
CORES = len(os.sched_getaffinity(0))
START_SECONDS_MAX = 300
COMMAND_SECONDS_MAX = 3600
# Atoll starts to compact 0.2 s after the last write, or up to 2.4 s after a burst.
SETTLE_SECONDS = 0.3
BURST_SECONDS = 2.5
# A turn in which the servers write more than this is a burst.
BURST_BYTES = 32 << 20
SETTLE_SECONDS_MAX = 3
# Servers that use less than this share of a core have finished their background work.
IDLE_CORES = 0.2
# A turn that writes less than this leaves no background work.
LOG_BYTES = 1 << 20
# A thread that has run this long has set its name.
NAMED_SECONDS = 0.001

_stores: list[Callable[[], Sequence[int]]] = []
# When the last burst of each store ended, until another store has waited for it.
_bursts: dict[str, float] = {}
# The last reading of each thread's background time, by process. Other threads have None.
_threads: dict[int, dict[str, float | None]] = {}


@dataclass(frozen=True)
class Sample:
    """One run: requests per second, server CPU seconds per request, and latencies in ms."""

    rate: float
    cpu: float
    p50: float = nan
    p99: float = nan
    # The part of `cpu` that was spent during the run, and outside Atoll's background threads.
    foreground: float = nan


# Runs for about that many seconds.
Driver = Callable[[float], Sample]
# The ways to drive one store, by name.
Shapes = Mapping[str, Driver]
# The samples of each store, one per round.
Rounds = dict[str, list[Sample]]


@dataclass
class Counted:
    """The driver of a tool that takes a number of requests. The last rate sizes the next run."""

    send: Callable[[int], Sample]
    rate: float

    def __call__(self, seconds: float) -> Sample:
        sample = self.send(IN_FLIGHT * max(1, round(self.rate * seconds / IN_FLIGHT)))
        self.rate = sample.rate
        return sample


def run(*command: str | Path, stdin: str = "", allowed: Sequence[int] = (0,)) -> str:
    """The output of a command that must succeed."""
    done = subprocess.run(
        command,
        input=stdin,
        capture_output=True,
        text=True,
        check=False,
        timeout=COMMAND_SECONDS_MAX,
    )
    if done.returncode not in allowed:
        line = " ".join(map(str, command))
        raise SystemExit(f"{line} failed:\n{done.stdout[-2000:]}{done.stderr[-2000:]}")
    return done.stdout


def figure(name: str, output: str) -> float:
    """The number that follows `name` in a tool's output."""
    found = re.search(rf"\b{re.escape(name)}:?\s*([\d.]+)", output)
    if not found:
        raise SystemExit(f"no {name} in:\n{output}")
    return float(found[1])


def attempts(what: str) -> Iterator[None]:
    """Paces a loop that waits for `what`, and ends the program if that takes too long."""
    deadline = time.monotonic() + START_SECONDS_MAX
    while time.monotonic() < deadline:
        yield
        time.sleep(0.05)
    raise SystemExit(f"timed out waiting for {what}")


def scratch(stack: ExitStack) -> Path:
    """A temporary folder in the current directory, since /tmp may not be a disk."""
    return Path(stack.enter_context(TemporaryDirectory(prefix="bench-", dir="."))).resolve()


@contextmanager
def server(command: list[str], ready: str = "") -> Iterator[subprocess.Popen[bytes]]:
    """Runs a server from the moment that it prints `ready`."""
    with (
        NamedTemporaryFile() as log,
        subprocess.Popen(command, stdout=log, stderr=log) as process,
    ):
        try:
            for _ in attempts(command[0]):
                if process.poll() is not None or ready in Path(log.name).read_text():
                    break
            if process.poll() is not None:
                raise SystemExit(f"{command[0]} did not start")
            yield process
        finally:
            if (process.poll() or 0) > 0:
                note(Path(log.name).read_text()[-2000:])
            process.terminate()


def background_seconds(pids: Iterable[int]) -> float:
    """The CPU time of Atoll's background threads. A thread that has ended keeps its last value."""
    total = 0.0
    for pid in pids:
        threads = _threads.setdefault(pid, {})
        for thread in os.listdir(f"/proc/{pid}/task"):
            if threads.get(thread, 0) is None:
                continue
            task = f"/proc/{pid}/task/{thread}"
            with suppress(FileNotFoundError, ProcessLookupError):
                with open(f"{task}/schedstat", "rb", buffering=0) as file:
                    seconds = int(file.read().split()[0]) / 1e9
                if thread in threads or Path(task, "comm").read_text() == "background\n":
                    threads[thread] = seconds
                elif seconds > NAMED_SECONDS:
                    threads[thread] = None
        total += sum(filter(None, threads.values()))
    return total


def stay_idle(pids: Sequence[int], seconds: float) -> bool:
    """Waits, and returns whether the processes were idle meanwhile."""
    before = cpu_seconds(pids)
    time.sleep(seconds)
    return cpu_seconds(pids) - before < IDLE_CORES * seconds


def settle(pids: Sequence[int]) -> None:
    """Waits for flushes and compactions, which would take CPU time from the next store's turn."""
    for _ in range(round(SETTLE_SECONDS_MAX / SETTLE_SECONDS)):
        if stay_idle(pids, SETTLE_SECONDS):
            return


def note_burst(name: str) -> None:
    """Records that a store has just finished heavy writes."""
    _bursts[name] = time.monotonic()


def wait_for_others(name: str) -> None:
    """Lets the other stores start and finish the work that follows their bursts."""
    if ends := [_bursts.pop(other) for other in list(_bursts) if other != name]:
        time.sleep(max(0, max(ends) + BURST_SECONDS - time.monotonic()))
        settle([pid for pids in _stores for pid in pids()])


def register(stack: ExitStack, pids: Callable[[], Sequence[int]]) -> None:
    """Tells `turn` the processes of a store, until `stack` closes."""
    _stores.append(pids)
    stack.callback(_stores.remove, pids)


def turn(name: str, driver: Driver, seconds: float) -> Sample:
    """One run. It is repeated once if the other stores were busy meanwhile."""
    wait_for_others(name)
    everyone = [pid for pids in _stores for pid in pids()]
    for _ in range(2):
        written = _written(everyone)
        start = time.monotonic()
        before = [(pids(), cpu_seconds(pids())) for pids in _stores]
        sample = driver(seconds)
        spent = [cpu_seconds(pids) - earlier for pids, earlier in before]
        others = (sum(spent) - max(spent)) / (time.monotonic() - start)
        written = _written(everyone) - written
        if written > BURST_BYTES:
            note_burst(name)
        if written > LOG_BYTES or others >= IDLE_CORES:
            settle(everyone)
        if others < IDLE_CORES:
            break
        note(f"  other stores used {others:.0%} of a core during the turn of {name}")
    return sample


def metered(pids: Sequence[int], *command: str | Path) -> tuple[str, float]:
    """The output of a client, and the CPU time of the servers while it ran."""
    before = cpu_seconds(pids)
    output = run(*command)
    return output, cpu_seconds(pids) - before


def fastest(name: str, shapes: Shapes, seconds: float) -> Driver:
    """Tries every shape once."""
    rates = {shape: turn(name, driver, seconds).rate for shape, driver in shapes.items()}
    best = max(rates, key=lambda shape: rates[shape])
    tried = ", ".join(f"{shape}: {rate:.0f}/s" for shape, rate in rates.items())
    note(f"  {name}: using {best} ({tried})")
    return shapes[best]


def in_turn(names: Iterable[str], number: int) -> list[str]:
    """The order of the stores in a round. Every second round has the reverse order."""
    return list(names)[:: -1 if number % 2 else 1]


def note_round(label: str, rounds: Rounds) -> None:
    """Reports the last round."""
    last = (f"{name} {of[-1].rate:.0f}/s {of[-1].cpu * 1e6:.1f} µs" for name, of in rounds.items())
    note(f"  {label}: {', '.join(last)}")


def alternate(label: str, drivers: Mapping[str, Driver], count: int, seconds: float) -> Rounds:
    """Runs every driver once per round."""
    rounds: Rounds = {name: [] for name in drivers}
    for number in range(count):
        for name in in_turn(rounds, number):
            rounds[name].append(turn(name, drivers[name], seconds))
        note_round(label, rounds)
    return rounds


def _written(pids: Iterable[int]) -> float:
    return sum(figure("write_bytes", Path(f"/proc/{pid}/io").read_text()) for pid in pids)
