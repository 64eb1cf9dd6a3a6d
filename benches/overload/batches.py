"""Sends one HTTP batch or Redis pipeline, and returns the errors of its keys by kind.

loadgen's `mput` does not fit: it counts a batch as one request, with one deadline.
"""

import base64
import http.client
import json
import os
import socket
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from clusters import Failure
from limited import KEYSPACE, LimitedCluster


def send_batch(cluster: LimitedCluster, count: int) -> Counter[str]:
    puts = [
        {"op": "put", "key": key.decode(), "value_base64": base64.b64encode(value).decode()}
        for key, value in _records(cluster, count)
    ]
    path = f"/v1/keyspaces/{KEYSPACE}/batch?level={cluster.cell.level}"
    headers = {
        "Authorization": f"Bearer {cluster.env['LOADGEN_PASSWORD']}",
        "Content-Type": "application/json",
    }
    gateway = http.client.HTTPConnection(cluster.nodes[0].address, timeout=cluster.timeout)
    try:
        with closing(gateway):
            gateway.request("POST", path, json.dumps({"operations": puts}), headers)
            response = gateway.getresponse()
            body = response.read()
    except (OSError, http.client.HTTPException) as error:
        raise Failure(f"the batch got no reply: {error}") from error
    if response.status != http.client.OK:
        return Counter({f"HTTP {response.status}": count})
    return Counter(each["error"]["code"] for each in json.loads(body)["results"] if "error" in each)


def send_pipeline(cluster: LimitedCluster, count: int) -> Counter[str]:
    commands = b"".join(
        b"*3\r\n$3\r\nSET\r\n$%d\r\n%b\r\n$%d\r\n%b\r\n" % (len(key), key, len(value), value)
        for key, value in _records(cluster, count)
    )
    address = ("127.0.0.1", cluster.nodes[0].port)
    try:
        with (
            socket.create_connection(address, cluster.timeout) as gateway,
            gateway.makefile("rb") as stream,
            ThreadPoolExecutor() as pool,
        ):
            # The gateway may stop reading until its replies are read.
            sending = pool.submit(gateway.sendall, commands)
            replies = [stream.readline().decode() or "-disconnected" for _ in range(count)]
            sending.result()
    except OSError as error:
        raise Failure(f"the pipeline got no reply: {error}") from error
    return Counter(reply[1:].split()[0] for reply in replies if reply != "+OK\r\n")


def _records(cluster: LimitedCluster, count: int) -> list[tuple[bytes, bytes]]:
    """New keys with incompressible values."""
    size = cluster.cell.value_bytes
    return [(os.urandom(8).hex().encode(), os.urandom(size)) for _ in range(count)]
