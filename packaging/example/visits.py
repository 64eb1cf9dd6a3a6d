"""A web server that counts the visits of each path in Atoll, through an ordinary Redis client."""

import os
import signal
import sys
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import redis  # type: ignore[import-not-found, unused-ignore]

database = redis.Redis.from_url(
    os.environ["REDIS_URL"],
    password=os.environ["REDIS_PASSWORD"],
    decode_responses=True,
    socket_timeout=30,
)


class Visits(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        try:
            count = database.incr(f"visits:{self.path}")
        except redis.RedisError as error:
            self.send_error(HTTPStatus.SERVICE_UNAVAILABLE, explain=str(error))
            return
        self.send_response(HTTPStatus.OK)
        self.send_header("Content-Type", "text/plain")
        self.end_headers()
        self.wfile.write(f"visits: {count}\n".encode())


if __name__ == "__main__":
    # Process 1 of a container ignores signals that have no handler.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    # No retry is needed: Compose has waited for Atoll's health check.
    print(f"earlier visits: {database.get('visits:/') or 0}", flush=True)
    ThreadingHTTPServer(("", 8000), Visits).serve_forever()
