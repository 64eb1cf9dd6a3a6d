"""Sends a backlog over a link, with TCP or between two nodes, and measures the payload's rate."""

import os
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from http.client import HTTPConnection
from pathlib import Path
from threading import Thread

from clusters import Node, NodeCluster
from sites import ADDRESSES, Sites

WARM_UP_SECONDS = 4
# Backlog beyond the measurement, so that the link stays full until its end.
SPARE_SECONDS = 6
# Longer than the idle timeout of a connection.
OUTAGE_SECONDS = 5
TIMEOUT_SECONDS = 60
POLL_SECONDS = 0.2
VALUE_BYTES = 4000
PIPELINE_DEPTH = 16
QUIC_PORT, ADMIN_PORT, REDIS_PORT = 7400, 7500, 7600
SETTINGS = f"""
[gateway]
redis = "127.0.0.1:{REDIS_PORT}"
redis_client = "app"
[storage]
durability = "periodic"
memtable_bytes_max = "128MiB"
"""


def tcp_rates(sites: Sites, seconds: int) -> list[float]:
    """The bytes per second of one kernel TCP Cubic connection in each direction."""

    def send(connection: socket.socket) -> None:
        with connection, suppress(ConnectionError):
            while True:
                connection.sendall(bytes(1 << 16))

    def transfer(direction: tuple[str, str]) -> float:
        source, target = direction
        sites.enter(target)
        with socket.create_server((ADDRESSES[target], 0)) as listener:
            sites.enter(source)
            sender = socket.socket()
            sender.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"cubic")
            sender.connect(listener.getsockname())
            Thread(target=send, args=[sender], daemon=True).start()
            with listener.accept()[0] as receiver:
                receiver.settimeout(TIMEOUT_SECONDS)
                receive_rate(receiver, WARM_UP_SECONDS)
                return receive_rate(receiver, seconds)

    with ThreadPoolExecutor() as pool:
        return list(pool.map(transfer, sites.link.directions))


def receive_rate(connection: socket.socket, seconds: int) -> float:
    began, received, buffer = time.monotonic(), 0, bytearray(1 << 22)
    while time.monotonic() < began + seconds:
        received += connection.recv_into(buffer)
    return received / (time.monotonic() - began)


class Nodes(NodeCluster):
    """A cluster with one node at each site. `settings` is appended to their configuration."""

    def __init__(self, sites: Sites, atoll: Path, folder: Path, settings: str) -> None:
        super().__init__(atoll, folder, TIMEOUT_SECONDS)
        self.sites = sites
        sites.stack.callback(self.close)
        for site, host in ADDRESSES.items():
            sites.enter(site)
            self.add(Node(site, "a", f"{site}-1", QUIC_PORT, host))
        for node in self.found(16, dict.fromkeys(ADDRESSES, 1)):
            self.configure(node, SETTINGS + settings, ADMIN_PORT)
            sites.enter(node.dc)
            self.start([node])
        self.until(
            "the nodes", lambda: all(self.get(at, "/trafficz")[0] == 200 for at in ADDRESSES)
        )
        sites.enter("eu")
        create = ["redis", "create", "0", "backlog", "--available", "--deadline", "20s"]
        create += ["--pipelines", "concurrent"]
        self.until("the database", lambda: self.run(*create).returncode == 0)
        # Both nodes must know the database before the outage.
        for site in ADDRESSES:
            self.write(site, 1)

    def catch_up_rates(self, seconds: int) -> list[float]:
        """Writes during an outage. Returns the value bytes per second that arrive after it."""
        link = self.sites.link
        sources, targets = zip(*link.directions, strict=True)
        values = link.bytes_per_second * (WARM_UP_SECONDS + seconds + SPARE_SECONDS) // VALUE_BYTES
        self.sites.set_cut(True)
        time.sleep(OUTAGE_SECONDS)
        for site in sources:
            self.write(site, values)
        value_share = values * VALUE_BYTES / self.stored_bytes(sources[0])
        self.sites.set_cut(False)
        with ThreadPoolExecutor() as pool:
            return list(pool.map(lambda at: self.store_rate(at, seconds) * value_share, targets))

    def write(self, site: str, count: int) -> None:
        self.sites.enter(site)
        with socket.create_connection(("127.0.0.1", REDIS_PORT), TIMEOUT_SECONDS) as connection:
            replies = connection.makefile("rb")
            pending = [f"{site}{number}".encode() for number in range(count)]
            deadline = time.monotonic() + 2 * TIMEOUT_SECONDS
            while keys := pending[:PIPELINE_DEPTH]:
                connection.sendall(b"".join(map(set_command, keys)))
                failed = {key: line for key in keys if (line := replies.readline()) != b"+OK\r\n"}
                pending[:PIPELINE_DEPTH] = failed
                if failed:
                    if time.monotonic() > deadline:
                        raise TimeoutError(f"writes keep failing: {failed.popitem()[1]!r}")
                    time.sleep(POLL_SECONDS)

    def store_rate(self, site: str, seconds: int) -> float:
        """Records arrive in batches, so the measurement starts and ends with one."""
        self.next_batch(site)
        time.sleep(WARM_UP_SECONDS)
        began, before = self.next_batch(site)
        time.sleep(seconds)
        ended, after = self.next_batch(site)
        return (after - before) / (ended - began)

    def next_batch(self, site: str) -> tuple[float, float]:
        before = self.stored_bytes(site)
        self.until(f"records in {site}", lambda: self.stored_bytes(site) > before + VALUE_BYTES)
        stored = self.stored_bytes(site)
        return time.monotonic(), stored

    def stored_bytes(self, site: str) -> float:
        lines = self.get(site, "/metrics")[1].splitlines()
        name = "atoll_storage_written_bytes_total"
        return sum(float(line.split()[-1]) for line in lines if line.startswith(name))

    def get(self, site: str, path: str) -> tuple[int, str]:
        self.sites.enter(site)
        with closing(HTTPConnection("127.0.0.1", ADMIN_PORT, TIMEOUT_SECONDS)) as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode()


def set_command(key: bytes) -> bytes:
    words = [b"SET", key, os.urandom(VALUE_BYTES)]
    return b"*3\r\n" + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)
