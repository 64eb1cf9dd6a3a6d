"""A session store that survives the loss of a datacenter. See examples/README.md."""

import os
import secrets
import sys
import threading
import time
from collections.abc import Callable

import atoll

Fields = dict[str, str]

TTL_SECONDS = 30 * 60
RETRY_SECONDS = 30


class SessionStore:
    """Sessions as JSON objects, at QUORUM: every write is in two of three datacenters."""

    def __init__(self, client: atoll.Client, keyspace: str) -> None:
        keys = client.keyspace(keyspace, level=atoll.Level.QUORUM)
        self.keys: atoll.CodecKeyspace[Fields] = keys.with_codec(atoll.JSON, siblings=merge)

    def create(self, fields: Fields) -> str:
        key = f"session:{secrets.token_urlsafe(16)}"
        retry(lambda: self.keys.set(key, fields, ttl=TTL_SECONDS))
        return key

    def load(self, key: str) -> Fields | None:
        """Return the session, and restart its TTL."""
        return retry(lambda: self.keys.touch(key, TTL_SECONDS))

    def update(self, key: str, changes: Fields) -> None:
        """Change some fields, unless the session has ended."""

        def change(values: list[Fields]) -> Fields | atoll.Decision:
            return merge(values) | changes if values else atoll.KEEP

        retry(lambda: self.keys.try_update(key, change, ttl=TTL_SECONDS))

    def log_out(self, key: str) -> None:
        retry(lambda: self.keys.delete(key))


def merge(values: list[Fields]) -> Fields:
    """Combine concurrent values. If they disagree on a field, the newest wins."""
    return {name: text for fields in values for name, text in fields.items()}


def retry[T](request: Callable[[], T]) -> T:
    """Retry an idempotent request, even if its outcome is unknown."""
    deadline = time.monotonic() + RETRY_SECONDS
    while True:
        try:
            return request()
        except atoll.AtollError as error:
            if not error.retryable or time.monotonic() > deadline:
                raise
            print(f"retrying after {type(error).__name__}", file=sys.stderr)
            time.sleep(error.retry_after or 0.1)


def main(store: SessionStore) -> None:
    expected = {store.create({"user": str(n)}): {"user": str(n)} for n in range(20)}
    print(f"created {len(expected)} sessions", flush=True)

    def visit_all() -> None:
        for key, fields in expected.items():
            if store.load(key) != fields:
                sys.exit(f"{key} is lost or outdated")
            fields["page"] = secrets.token_hex(4)
            store.update(key, {"page": fields["page"]})

    if "--pause" in sys.argv:
        print("run `atoll dev kill eu` in another terminal, then press Enter", flush=True)
        prompt = threading.Thread(target=sys.stdin.readline, daemon=True)
        prompt.start()
        while prompt.is_alive():
            visit_all()
    visit_all()
    for key, fields in expected.items():
        if store.load(key) != fields:
            sys.exit(f"{key} has lost its last update")
        store.log_out(key)
        if store.load(key) is not None:
            sys.exit(f"{key} has survived its logout")
    print(f"ok: {len(expected)} sessions survived")


if __name__ == "__main__":
    with retry(atoll.connect) as connected:
        main(SessionStore(connected, os.environ.get("ATOLL_KEYSPACE", "default")))
