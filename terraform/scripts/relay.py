"""The node's end of a remote command: runs it for only as long as the operator is connected.

Without a terminal, sshd sends a command no signal, and a lost connection looks like the end of
its input. So both directions carry frames, and the end of the input is a frame of its own. If the
connection ends or falls silent, the command is stopped while its input is still open.

The operator sends only a few chunks ahead of the command. The relay can therefore always read the
connection, even if the command reads nothing.

`remote.py` sends this file with each command, so nodes need nothing but the Python that cloud-init
runs on. It must import only the standard library.
"""

from __future__ import annotations

import contextlib
import json
import os
import queue
import select
import signal
import struct
import subprocess
import tempfile
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

GREETING = b"atoll-relay\n"
STOPPED = b"the node stopped the command, which was interrupted or lost its connection\n"
HEADER = struct.Struct(">cI")  # kind, length of the payload
CHUNK_BYTES = 1 << 16

# From the operator. START has the command and its files.
START, INPUT, INPUT_END, OUTPUT_CLOSED, HEARTBEAT = b"S", b"I", b"E", b"C", b"H"
# From the node. TAKEN acknowledges one INPUT.
TAKEN, OUTPUT, EXIT = b"T", b"O", b"X"

LOST = 255  # also the exit code of `ssh` without a connection
NOT_FOUND = 127
# `ssh` gives up after 3 x 15 s, so a command has stopped before a script repeats it.
SILENCE_SECONDS_MAX = 30
STOP_SECONDS_MAX = 5  # between SIGTERM and SIGKILL
MEMORY = "/dev/shm"  # the key must reach no disk
# Holds the command's input open until it reads a line. If the relay is killed, it kills the command
# before that input ends, and removes the key.
GUARD = 'if read -r _; then exec >&-; read -r _; fi; kill -s KILL -- "-$1"; rm -rf "$2"'


def write_all(target: int, data: bytes) -> None:
    while data:
        try:
            data = data[os.write(target, data) :]
        except BlockingIOError:  # `ssh` makes the descriptors that it shares non-blocking
            select.select([], [target], [])


def frame(kind: bytes, payload: bytes = b"") -> bytes:
    return HEADER.pack(kind, len(payload)) + payload


def frames(read: Callable[[], bytes]) -> Iterator[tuple[bytes, bytes]]:
    """The kind and payload of each complete frame, until `read` returns nothing."""
    buffer = b""
    while chunk := read():
        buffer += chunk
        while len(buffer) >= HEADER.size:
            kind, length = HEADER.unpack_from(buffer)
            if len(buffer) < (end := HEADER.size + length):
                break
            yield kind, buffer[HEADER.size : end]
            buffer = buffer[end:]


class Connection:
    """Standard input and output. A signal to the relay counts as the end of the input."""

    def __init__(self) -> None:
        self.silence_seconds_max: float = SILENCE_SECONDS_MAX
        self.sending = threading.Lock()
        self.signals, wakeup = os.pipe()
        os.set_blocking(wakeup, False)
        signal.set_wakeup_fd(wakeup)
        for number in signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM:
            if signal.getsignal(number) != signal.SIG_IGN:
                signal.signal(number, lambda *_: None)

    def read(self) -> bytes:
        ready, _, _ = select.select([0, self.signals], [], [], self.silence_seconds_max)
        return os.read(0, CHUNK_BYTES) if ready == [0] else b""

    def send(self, kind: bytes, payload: bytes = b"") -> None:
        with self.sending, contextlib.suppress(ConnectionError):  # `read` notices it too
            write_all(1, frame(kind, payload))


class Command:
    """A process group, its guard, and the two threads that may block on its input and output."""

    def __init__(self, words: list[bytes], profile: Path, connection: Connection) -> None:
        self.connection = connection
        self.chunks: queue.SimpleQueue[bytes] = queue.SimpleQueue()
        self.output_closed, self.stopped = threading.Event(), threading.Event()
        self.process = subprocess.Popen(
            words,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            bufsize=0,
            env={**os.environ, "ATOLL_PROFILE": str(profile)},
            start_new_session=True,
        )
        self.guard = subprocess.Popen(
            ["sh", "-c", GUARD, "guard", str(self.process.pid), profile.parent],
            stdin=subprocess.PIPE,
            stdout=self.process.stdin,
            stderr=subprocess.DEVNULL,
            bufsize=0,
            start_new_session=True,
        )
        self.reporter = threading.Thread(target=self._report, daemon=True)
        self.reporter.start()
        threading.Thread(target=self._feed, daemon=True).start()

    def handle(self, kind: bytes, payload: bytes) -> None:
        if kind in (INPUT, INPUT_END):
            self.chunks.put(payload)
        elif kind == OUTPUT_CLOSED:
            self.output_closed.set()

    def stop(self) -> None:
        if self.process.poll() is not None:
            return
        self.stopped.set()
        for number in signal.SIGTERM, signal.SIGKILL:
            with contextlib.suppress(ProcessLookupError, subprocess.TimeoutExpired):
                os.killpg(self.process.pid, number)
                self.process.wait(STOP_SECONDS_MAX)

    def _feed(self) -> None:
        assert self.process.stdin and self.guard.stdin
        with contextlib.suppress(BrokenPipeError):
            while chunk := self.chunks.get():
                write_all(self.process.stdin.fileno(), chunk)
                self.connection.send(TAKEN)
            self.process.stdin.close()
            self.guard.stdin.write(b"\n")

    def _report(self) -> None:
        assert self.process.stdout
        with self.process.stdout as output:
            while (chunk := output.read(CHUNK_BYTES)) and not self.output_closed.is_set():
                self.connection.send(OUTPUT, chunk)
        code = self.process.wait()
        if self.stopped.is_set():
            code = LOST  # some commands exit with 0 on SIGTERM
            with contextlib.suppress(OSError):
                write_all(2, STOPPED)
        self.connection.send(EXIT, bytes([code if code >= 0 else 128 - code]))


def main() -> None:
    # With `examples/local`, no sshd keeps the operator's signals away.
    with contextlib.suppress(PermissionError):
        os.setsid()
    connection = Connection()
    write_all(1, b"\n" + GREETING)
    received = frames(connection.read)
    kind, payload = next(received, (b"", b""))
    if kind != START:
        return
    request = json.loads(payload)
    connection.silence_seconds_max = request["silence_seconds_max"]
    with tempfile.TemporaryDirectory(dir=MEMORY if os.path.isdir(MEMORY) else None) as folder:
        for name, content in request["files"].items():
            Path(folder, name).touch(mode=0o600)
            Path(folder, name).write_bytes(bytes.fromhex(content))
        words = [bytes.fromhex(word) for word in request["words"]]
        try:
            command = Command(words, Path(folder, "client.toml"), connection)
        except OSError as error:
            write_all(2, f"cannot run the command on the node: {error}\n".encode())
            connection.send(EXIT, bytes([NOT_FOUND]))
            return
        try:
            for kind, payload in received:
                command.handle(kind, payload)
        finally:
            command.stop()
            command.guard.kill()
    command.reporter.join(STOP_SECONDS_MAX)


if __name__ == "__main__":
    main()
