"""The nodes' scaling command. It forwards the call to the Unix socket of `provider.py`."""

import socket
import sys


def main() -> None:
    with socket.socket(socket.AF_UNIX) as provider:
        provider.connect(sys.argv[1])
        provider.sendall(sys.stdin.buffer.read())
        provider.shutdown(socket.SHUT_WR)
        reply = provider.makefile().read()
    if not reply:
        sys.exit("the provider is unavailable")
    print(reply)


if __name__ == "__main__":
    main()
