"""The manual's nginx configuration. It runs without TLS, so that the relays can see requests."""

import os
import re
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from nodes import eventually
from relays import HOST, bind

ROOT = Path(__file__).resolve().parents[2]
PROGRAM = shutil.which("nginx", path=f"{os.environ['PATH']}:/usr/sbin")
BUFFERS = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")


def is_available() -> bool:
    """Report a skip if nginx is not installed. In CI, that is a failure."""
    if not PROGRAM:
        skip = [ROOT / ".ci/skip", "the conformance behind nginx", "it needs nginx"]
        assert subprocess.run(skip, check=False).returncode == 0, "nginx is not installed"
    return bool(PROGRAM)


def configuration(address: str, urls: list[str]) -> str:
    page = (ROOT / "docs/deploy/proxy.md").read_text()
    site = page.split("```nginx\n")[1].split("```")[0]
    for number, url in enumerate(urls, 1):
        site = site.replace(f"10.0.0.{number}:7480", url.removeprefix("http://"))
    site = re.sub(r"(?m)^ *(proxy_)?ssl_.*\n", "", site).replace("https://", "http://")
    site = site.replace("listen 443 ssl", f"listen {address}")
    assert "10.0.0." not in site and address in site, "every address is replaced"
    paths = "".join(f"{kind}_temp_path {kind};" for kind in BUFFERS)
    main = "daemon off; master_process off; pid nginx.pid; error_log stderr crit; events {}"
    return f"{main} http {{ access_log off; {paths}\n{site} }}"


def start(folder: Path, urls: list[str], cleanup: ExitStack) -> str:
    """It fails if another process takes the port first."""
    with bind(socket.SOCK_STREAM) as free:
        address = f"{HOST}:{free.getsockname()[1]}"
    (folder / "nginx.conf").write_text(configuration(address, urls))
    command = [PROGRAM, "-e", "stderr", "-p", folder, "-c", "nginx.conf"]
    process = cleanup.enter_context(subprocess.Popen(command, stdin=subprocess.DEVNULL))
    cleanup.callback(process.kill)

    def has_decided() -> None:
        # The file is written once the port is open.
        assert (folder / "nginx.pid").exists() or process.poll() is not None

    eventually(has_decided)
    assert process.poll() is None, "nginx has ended"
    return f"http://{address}"


@contextmanager
def running(urls: list[str]) -> Iterator[str]:
    """Run nginx in front of these gateways, and yield its URL."""
    with tempfile.TemporaryDirectory() as folder, ExitStack() as cleanup:
        yield eventually(lambda: start(Path(folder), urls, cleanup))
