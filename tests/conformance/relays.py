"""Relays between clients and nodes, which can deliver a request and lose its reply."""

import contextlib
import socket
import threading
from collections.abc import Callable

HOST = "127.0.0.1"

# QUIC is encrypted, so a request with this key is recognized by its size.
# Acknowledgements and probes are smaller; handshakes and MTU probes have at least 1,200 bytes.
MARK = "m" * 800
MARKED_SIZES = range(len(MARK), 1200)


class Loss:
    """Loses the reply to one marked request. A retry at any other node would succeed."""

    def __init__(self) -> None:
        self.is_armed = False
        self.victim: socket.socket | None = None

    def strike(self, upstream: socket.socket) -> None:
        if self.is_armed:
            self.is_armed, self.victim = False, upstream


def background(work: Callable[..., None], *arguments: object) -> None:
    threading.Thread(target=work, args=arguments, daemon=True).start()


def bind(kind: socket.SocketKind) -> socket.socket:
    bound = socket.socket(type=kind)
    bound.bind((HOST, 0))
    return bound


class UdpRelay:
    """After a loss, the client hears nothing from this node while it is the victim."""

    def __init__(self, port: int, loss: Loss) -> None:
        self.target, self.loss = (HOST, port), loss
        self.front = bind(socket.SOCK_DGRAM)
        self.address = f"{HOST}:{self.front.getsockname()[1]}"
        background(self.requests)

    def requests(self) -> None:
        upstreams: dict[tuple[str, int], socket.socket] = {}
        while True:
            datagram, client = self.front.recvfrom(65536)
            if client not in upstreams:
                upstreams[client] = bind(socket.SOCK_DGRAM)
                background(self.replies, upstreams[client], client)
            is_handshake = datagram[:1] >= b"\x80"
            if len(datagram) in MARKED_SIZES and not is_handshake:
                self.loss.strike(upstreams[client])
            upstreams[client].sendto(datagram, self.target)

    def replies(self, upstream: socket.socket, client: tuple[str, int]) -> None:
        while True:
            datagram = upstream.recv(65536)
            if self.loss.victim is not upstream:
                self.front.sendto(datagram, client)


class TcpRelay:
    """A loss closes the connection when the response arrives."""

    def __init__(self, port: int, loss: Loss) -> None:
        self.target, self.loss = (HOST, port), loss
        self.front = socket.create_server((HOST, 0))
        self.url = f"http://{HOST}:{self.front.getsockname()[1]}"
        background(self.accept)

    def accept(self) -> None:
        while True:
            background(self.requests, self.front.accept()[0])

    def requests(self, client: socket.socket) -> None:
        with client, contextlib.suppress(OSError), socket.create_connection(self.target) as node:
            background(self.replies, node, client)
            while data := client.recv(65536):
                if len(data) >= len(MARK):
                    self.loss.strike(node)
                node.sendall(data)
            node.shutdown(socket.SHUT_RDWR)

    def replies(self, node: socket.socket, client: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while (data := node.recv(65536)) and self.loss.victim is not node:
                client.sendall(data)
        with contextlib.suppress(OSError):
            client.shutdown(socket.SHUT_RDWR)
