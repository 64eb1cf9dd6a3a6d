"""Stands for `ssh … admin@HOST sudo COMMAND…` and sshd, and runs COMMAND on this machine.

As with sshd, the command has its own session and pipes, and gets no signal. Killing this process
closes the connection, and SIGSTOP makes it fall silent. It writes its ID to the file `ssh.pid`.
"""

import contextlib
import os
import subprocess
import sys
import threading
from pathlib import Path
from typing import IO


def copy(source: IO[bytes], target: IO[bytes]) -> None:
    with contextlib.suppress(BrokenPipeError), source, target:
        while chunk := source.read(1 << 16):
            while chunk:
                chunk = chunk[target.write(chunk) :]


def main() -> None:
    Path("ssh.pid").write_text(str(os.getpid()))
    remote = subprocess.Popen(
        ["env", "--default-signal", *sys.argv[sys.argv.index("sudo") + 1 :]],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        bufsize=0,
        start_new_session=True,
    )
    assert remote.stdin and remote.stdout
    with open(0, "rb", buffering=0) as source, open(1, "wb", buffering=0) as target:
        threading.Thread(target=copy, args=(source, remote.stdin), daemon=True).start()
        copy(remote.stdout, target)
        os._exit(remote.wait())


if __name__ == "__main__":
    main()
