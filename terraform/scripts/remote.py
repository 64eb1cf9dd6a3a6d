"""The operator's end of a remote command. `relay.py` is the node's end, and explains the protocol.

Only the main thread sends. Ctrl-C also ends the program that writes to our input, and Python runs
the signal handler before this thread can pass that on as the end of the input.
"""

import contextlib
import errno
import json
import os
import select
import shlex
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

import relay
from relay import CHUNK_BYTES, LOST, frame, write_all

CHUNKS_AHEAD = 8  # 512 KiB: 5 MB/s with a round trip of 100 ms
HEARTBEATS_PER_SILENCE = 6  # one every 5 s
CONFIRM_SECONDS_MAX = relay.STOP_SECONDS_MAX + 3

Sink = Callable[[bytes], object]


def run(
    shell: str, words: Sequence[str], files: Mapping[str, bytes], source: int | None, sink: Sink
) -> int:
    """Runs `words` through `shell`, with `files` as its profile, and the descriptor `source` as
    its input. Returns its exit code, or `LOST`. On an exception, the command is stopped first."""
    request = {
        "words": [os.fsencode(word).hex() for word in words],
        "files": {name: content.hex() for name, content in files.items()},
        "silence_seconds_max": relay.SILENCE_SECONDS_MAX,
    }
    session = Session(shell, sink)
    try:
        session.start(json.dumps(request).encode())
        session.send_input(source)
    except ConnectionError:
        session.receiver.join()  # the exit code may have arrived
    finally:
        session.close()
    if session.output_error:
        raise session.output_error
    return LOST if session.code is None else session.code


def bootstrap() -> bytes:
    """The braces make the script a syntax error if it is cut off."""
    source = Path(relay.__file__).read_text()
    return f"{{ exec python3 -I -c {shlex.quote(source)}; }}\n".encode()


def read_input(source: int, is_terminal: bool) -> bytes:
    try:
        chunk = os.read(source, CHUNK_BYTES)
    except OSError as error:
        if error.errno == errno.EBADF:  # `nohup` leaves an input that is not open for reading
            return b""
        raise OSError(f"cannot read the input: {error.strerror}") from error
    # A terminal that was closed reads as empty, possibly before SIGHUP arrives.
    if not chunk and is_terminal and not os.isatty(source):
        raise OSError("cannot read the input: the terminal was closed")
    return chunk


class Session:
    def __init__(self, shell: str, sink: Sink) -> None:
        self.sink = sink
        self.is_started = False
        self.code: int | None = None
        self.output_error: OSError | None = None
        # `ssh` outlives Ctrl-C, so that the node can confirm the stop.
        self.shell = subprocess.Popen(
            f"trap '' INT; exec {shell}",
            shell=True,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            bufsize=0,
        )
        # The receiver writes a byte for each event: START, TAKEN or OUTPUT_CLOSED.
        self.events, notify = os.pipe()
        self.receiver = threading.Thread(target=self._receive, args=(notify,), daemon=True)
        self.receiver.start()

    def start(self, request: bytes) -> None:
        self._send(bootstrap())
        # A shell reads ahead, so frames must wait until the relay has replaced it.
        if os.read(self.events, 1):
            self.is_started = True
            self._send(frame(relay.START, request))

    def send_input(self, source: int | None) -> None:
        """Sends the input and heartbeats, until the command or the connection has ended."""
        is_terminal = source is not None and os.isatty(source)
        credit, pause = CHUNKS_AHEAD, relay.SILENCE_SECONDS_MAX / HEARTBEATS_PER_SILENCE
        if source is None:
            self._send(frame(relay.INPUT_END))
        while True:
            sources = [source] if source is not None and credit else []
            ready, _, _ = select.select([self.events, *sources], [], [], pause)
            if self.events in ready:
                if not (event := os.read(self.events, 1)):
                    return
                credit += event == relay.TAKEN
                self._send(frame(event if event == relay.OUTPUT_CLOSED else relay.HEARTBEAT))
            elif not ready:
                self._send(frame(relay.HEARTBEAT))
            elif chunk := read_input(ready[0], is_terminal):
                credit -= 1
                self._send(frame(relay.INPUT, chunk))
            else:
                source = None
                self._send(frame(relay.INPUT_END))

    def close(self) -> None:
        """Ends the connection, and with it a command that still runs."""
        assert self.shell.stdin
        self.shell.stdin.close()
        try:
            if self.is_started or not self.receiver.is_alive():
                with contextlib.suppress(subprocess.TimeoutExpired):
                    self.shell.wait(CONFIRM_SECONDS_MAX)
                    self.receiver.join(1)
        finally:
            self.shell.terminate()
        if not self.receiver.is_alive():
            os.close(self.events)
        if self.is_started and self.code is None:
            with contextlib.suppress(OSError):  # the terminal may be gone
                print(
                    "the node has not reported the end of the command. If it still runs, the node "
                    f"stops it within {relay.SILENCE_SECONDS_MAX} seconds",
                    file=sys.stderr,
                )

    def _send(self, data: bytes) -> None:
        assert self.shell.stdin
        write_all(self.shell.stdin.fileno(), data)

    def _receive(self, notify: int) -> None:
        signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals() - {signal.SIGTTOU})
        assert self.shell.stdout
        with self.shell.stdout as replies, open(notify, "wb", buffering=0) as events:
            if relay.GREETING not in replies:  # a login script may print other lines first
                return
            events.write(relay.START)
            for kind, payload in relay.frames(lambda: replies.read(CHUNK_BYTES)):
                if kind == relay.EXIT:
                    self.code = payload[0]
                    return
                if kind == relay.TAKEN:
                    events.write(kind)
                    continue
                try:
                    self.sink(payload)
                except BrokenPipeError:
                    self.sink = lambda _: None
                    events.write(relay.OUTPUT_CLOSED)
                except OSError as error:
                    self.output_error = OSError(f"cannot write the output: {error.strerror}")
                    return
