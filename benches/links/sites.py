"""Two sites in unnamed network namespaces, joined only by an emulated link."""

import ctypes
import fcntl
import os
import struct
import subprocess
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

ADDRESSES = {"eu": "10.1.0.1", "us": "10.2.0.1"}

CLONE_NEWNET = 0x40000000
TUNSETIFF = 0x400454CA
IFF_TUN_WITHOUT_HEADER = 0x1001
LIBC = ctypes.CDLL(None, use_errno=True)


@dataclass(frozen=True)
class Link:
    """The properties of each direction. Times are in milliseconds, and rates of faults in percent."""

    mbit: int = 8
    rtt: int = 80
    jitter: int = 0
    buffer: int = 100
    is_policer: bool = False
    loss: float = 0
    reordered: float = 0
    is_duplex: bool = False

    @property
    def bytes_per_second(self) -> int:
        return self.mbit * 125_000

    @property
    def directions(self) -> list[tuple[str, str]]:
        """The sender and the receiver of each backlog."""
        return [("eu", "us"), ("us", "eu")] if self.is_duplex else [("eu", "us")]

    def __str__(self) -> str:
        parts = {
            f"{self.mbit} Mbit/s": True,
            f"{self.rtt} ms": not self.jitter,
            f"{self.rtt} to {self.rtt + self.jitter} ms": self.jitter,
            f"{'policer' if self.is_policer else 'buffer'} {self.buffer} ms": True,
            f"{self.loss}% loss": self.loss,
            f"{self.reordered}% reordered": self.reordered,
            "both directions": self.is_duplex,
        }
        return ", ".join(text for text, applies in parts.items() if applies)


class Sites:
    """Moves the calling thread into new namespaces. They last until `stack` closes."""

    def __init__(self, stack: ExitStack, relay: Path, link: Link) -> None:
        self.stack = stack
        self.link = link
        self.namespaces: dict[str, int] = {}
        devices = [self._create(site) for site in ADDRESSES]
        settings = [link.mbit, link.rtt, link.jitter, link.buffer, int(link.is_policer)]
        command = [str(word) for word in (relay, *devices, *settings, link.loss, link.reordered)]
        self.relay = stack.enter_context(
            subprocess.Popen(command, stdin=subprocess.PIPE, pass_fds=devices, bufsize=0)
        )
        # A relay that waits for a CPU would add bursts and jitter.
        with suppress(PermissionError):
            os.sched_setscheduler(self.relay.pid, os.SCHED_RR, os.sched_param(1))

    def enter(self, site: str) -> None:
        """The next sockets and processes of this thread belong to `site`."""
        if LIBC.setns(self.namespaces[site], CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "cannot enter a network namespace")

    def set_cut(self, is_cut: bool) -> None:
        assert self.relay.stdin
        self.relay.stdin.write(b"0" if is_cut else b"1")

    def _create(self, site: str) -> int:
        if LIBC.unshare(CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "cannot create a network namespace; run as root")
        self.namespaces[site] = self._open("/proc/thread-self/ns/net", os.O_RDONLY)
        device = self._open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"wan", IFF_TUN_WITHOUT_HEADER))
        commands = f"link set lo up\nlink set wan up\naddress add {ADDRESSES[site]}/8 dev wan\n"
        subprocess.run(["ip", "-batch", "-"], input=commands, text=True, check=True)
        return device

    def _open(self, path: str, flags: int) -> int:
        descriptor = os.open(path, flags)
        self.stack.callback(os.close, descriptor)
        return descriptor
