"""What the scripts in this folder share: starting servers, and printing ratios."""

import shlex
import socket
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from tempfile import NamedTemporaryFile
from time import monotonic, sleep

START_SECONDS_MAX = 60


def free_ports(count: int) -> list[int]:
    """Different loopback ports that are not in use."""
    with ExitStack() as stack:
        probes = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [probe.getsockname()[1] for probe in probes]


def attempts(what: str) -> Iterator[None]:
    """Paces a loop that waits for `what`, and ends the program if that takes too long."""
    deadline = monotonic() + START_SECONDS_MAX
    while monotonic() < deadline:
        yield
        sleep(0.05)
    raise SystemExit(f"timed out waiting for {what}")


@contextmanager
def server(command: list[str], ready: str = "") -> Iterator[None]:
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
            yield
        finally:
            if process.poll():
                print(Path(log.name).read_text()[-2000:])
            process.terminate()


@contextmanager
def atoll(program: str, folder: Path, nodes: int) -> Iterator[dict[str, str]]:
    """Yields the `atoll dev env` of a new cluster in which every node has every key."""
    topology, place = folder / "topology.toml", ["--dir", str(folder / "cluster")]
    topology.write_text(
        f'cluster = "bench"\n[[dc]]\nname = "eu"\nreplication_factor = {nodes}\n'
        + "".join(f'[[node]]\nid = "eu-{n}"\ndc = "eu"\nrack = "r{n}"\n' for n in range(nodes))
    )
    with server([program, "dev", "--topology", str(topology), *place], "curl"):
        exports = shlex.split(subprocess.check_output([program, "dev", "env", *place], text=True))
        yield dict(word.split("=", 1) for word in exports if "=" in word)


def print_ratio(label: str, rival: str, pairs: Sequence[Sequence[float]]) -> None:
    """Prints one line. Each pair holds the rates of Atoll and of the rival in one round."""
    ratios = sorted(ours / theirs for ours, theirs in pairs)
    ours, theirs = (median(rates) for rates in zip(*pairs, strict=True))
    print(
        f"{label:<16} Atoll {ours:8.0f}/s  {rival:<9} {theirs:8.0f}/s  "
        f"{median(ratios):.2f}x ({ratios[0]:.2f} to {ratios[-1]:.2f})",
        flush=True,
    )
