"""A light load of unique keys over HTTP, and the check that none is lost."""

import json
import threading
from collections.abc import Sequence
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from itertools import count

from clusters import Failure, Node, note
from loopback import Cluster

PAUSE_SECONDS = 0.1
TIMEOUT_SECONDS = 5


class Writers:
    """One thread for each gateway, while the `with` block runs. A key is its own value."""

    def __init__(self, cluster: Cluster, gateways: Sequence[Node]) -> None:
        self.cluster = cluster
        self.acknowledged: list[str] = []
        self.failed: list[str] = []
        self.password = cluster.report("password", "create", "load")["password"]
        self.stop = threading.Event()
        self.threads = [threading.Thread(target=self._run, args=[node]) for node in gateways]
        cluster.until(
            "the first writes", lambda: all(self._put(n, n.name) is None for n in gateways)
        )

    def __enter__(self) -> None:
        for thread in self.threads:
            thread.start()

    def __exit__(self, *_: object) -> None:
        self.stop.set()
        for thread in self.threads:
            thread.join()
        (self.cluster.folder / "failed-writes.log").write_text("\n".join(self.failed))

    def verify(self, dc: str) -> int:
        """Fails unless a quorum of `dc` has every acknowledged write. Returns their number."""
        export = self.cluster.atoll("export", "--fast", "--dc", dc, "--level", "LOCAL_QUORUM")
        stored = {row["key"]: row.get("value") for row in map(json.loads, export.splitlines())}
        lost = [key for key in self.acknowledged if stored.get(key) != key]
        if lost:
            raise Failure(f"{dc} lacks {len(lost)} acknowledged writes, such as {lost[:5]}")
        note(f"{dc} has all {len(self.acknowledged)} acknowledged writes")
        return len(self.acknowledged)

    def _run(self, node: Node) -> None:
        for number in count():
            if self.stop.wait(PAUSE_SECONDS):
                return
            key = f"{node.name}-{number}"
            if (error := self._put(node, key)) is None:
                self.acknowledged.append(key)
            else:
                self.failed.append(f"{key}: {error}")

    def _put(self, node: Node, key: str) -> str | None:
        """The error, if the write was not acknowledged."""
        path = f"/v1/keyspaces/default/keys/{key}?level=LOCAL_QUORUM&timeout={TIMEOUT_SECONDS}s"
        try:
            with closing(HTTPConnection(node.address, timeout=2 * TIMEOUT_SECONDS)) as http:
                http.request("PUT", path, key, {"Authorization": f"Bearer {self.password}"})
                reply = http.getresponse()
                body = reply.read().decode(errors="replace").strip()
        except (OSError, HTTPException) as error:
            return repr(error)
        return None if reply.status // 100 == 2 else f"{reply.status} {body}"
