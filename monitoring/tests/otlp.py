"""Nodes push to the real OpenTelemetry Collector over HTTPS with a token, and lose no span while it refuses them.

usage: otlp.py PROGRAM COLLECTOR      (`run full` calls it)

    atoll dev --HTTPS--> Collector --metrics--> Prometheus, which answers the shipped queries
                                   --spans----> a sink in this script

The Collector neither queues nor retries, so the sink's 429 and 503 reach the nodes.
"""

import collections
import contextlib
import http.server
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import threading
import time
import urllib.parse
import urllib.request
from typing import ClassVar

sys.path.append(str(pathlib.Path(__file__).resolve().parents[2] / "benches"))

from clusters import DevCluster, free_ports

MONITORING = pathlib.Path(__file__).resolve().parents[1]
PROGRAM, COLLECTOR = (pathlib.Path(path).resolve() for path in sys.argv[1:3])
REFUSAL_SECONDS = 10
TRACES = 1_500  # at most four spans each on one node, whose queue holds 8,192


class Sink(http.server.BaseHTTPRequestHandler):
    refusing = False
    answers: ClassVar = collections.Counter()
    spans: ClassVar = set()

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        status = (429, 503)[self.answers.total() % 2] if self.refusing else 200
        self.answers[status] += 1
        if status == 200:
            scopes = [scope for node in body["resourceSpans"] for scope in node["scopeSpans"]]
            self.spans.update(
                (span["traceId"], span["name"]) for scope in scopes for span in scope["spans"]
            )
        self.send_response(status)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


def until(what, missing):
    deadline = time.monotonic() + 120
    while still := missing():
        assert time.monotonic() < deadline, f"{what}: {still}"
        time.sleep(0.2)


def start(stack, *command, **environment):
    process = subprocess.Popen(command, env=os.environ | environment, stdout=subprocess.DEVNULL)
    stack.callback(process.wait)
    stack.callback(process.terminate)


def start_collector(stack, address, sink, scraped):
    subprocess.run(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key -out tls.crt -subj /CN=collector"
        " -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE",
        shell=True,
        check=True,
        capture_output=True,
    )
    direct = {
        "compression": "none",
        "sending_queue": {"enabled": False},
        "retry_on_failure": {"enabled": False},
    }
    receiver = {
        "endpoint": address,
        "tls": {"cert_file": "tls.crt", "key_file": "tls.key"},
        "auth": {"authenticator": "bearertokenauth"},
    }
    pipelines = {
        signal: {"receivers": ["otlp"], "exporters": [to]}
        for signal, to in [("traces", "otlp_http"), ("metrics", "prometheus")]
    }
    config = {
        "extensions": {"bearertokenauth": {"token": "secret"}},
        "receivers": {"otlp": {"protocols": {"http": receiver}}},
        "exporters": {
            "otlp_http": direct | {"endpoint": f"http://{sink}", "encoding": "json"},
            "prometheus": {"endpoint": scraped},
        },
        "service": {"extensions": ["bearertokenauth"], "pipelines": pipelines},
    }
    start(stack, COLLECTOR, "--config=env:CONFIG", CONFIG=json.dumps(config))


def put(settings, number):
    headers = {
        "Authorization": f"Bearer {settings['ATOLL_PASSWORD']}",
        "traceparent": f"00-{number:032x}-00f067aa0ba902b7-01",
    }
    url = f"{settings['ATOLL_HTTP']}/v1/keyspaces/default/keys/key-{number}"
    urllib.request.urlopen(
        urllib.request.Request(url, b"value", headers, method="PUT"), timeout=60
    ).close()


def check_spans(settings):
    Sink.refusing, end = True, time.monotonic() + REFUSAL_SECONDS
    sent = 0
    while sent < TRACES and time.monotonic() < end:
        sent += 1
        put(settings, sent)
    until(
        "the refusal ends",
        lambda: time.monotonic() < end or not (Sink.answers[429] and Sink.answers[503]),
    )
    Sink.refusing = False
    expected = {
        (f"{number + 1:032x}", name) for number in range(sent) for name in ["put default", "apply"]
    }
    until("spans arrive", lambda: len(expected - Sink.spans.copy()))
    print(f"otlp: all {sent} traces arrived; answers: {dict(Sink.answers)}")


def check_metrics(cluster, prometheus):
    def query(text):
        with urllib.request.urlopen(
            f"http://{prometheus}/api/v1/query?{urllib.parse.urlencode({'query': text})}"
        ) as answer:
            return json.load(answer)["data"]["result"]

    admin = re.search(r'"admin": ?"([^"]+)"', cluster.atoll("status", "-o", "json"))[1]
    with urllib.request.urlopen(f"http://{admin}/metrics") as answer:
        scraped = set(re.findall(r"^(atoll_\w+)\{", answer.read().decode(), re.MULTILINE)) - {
            "atoll_node_condition",
            "atoll_tls_client_certificate_remaining_seconds",
        }
    assert {"atoll_cpu_time_seconds_total", "atoll_files_open", "atoll_hints_used"} <= scraped, (
        scraped
    )
    until(
        "pushed metrics have the scraped names and labels",
        lambda: (
            scraped - {series["metric"]["__name__"] for series in query('{node=~".+", dc=~".+"}')}
        ),
    )
    panels = json.loads((MONITORING / "dashboard.json").read_text())["panels"]
    queries = [
        target["expr"].replace("$__rate_interval", "5m")
        for panel in panels
        for target in panel.get("targets", [])
    ]
    queries += re.findall(r"expr: '(.*) [<>] [\d.]+'", (MONITORING / "alerts.yml").read_text())
    # `atoll dev` has neither gateway TLS nor a lasting SDK connection. live.py covers these.
    queries = [text for text in queries if not re.search("atoll_tls_(gateway|client)_", text)]
    until("panels and alerts have data", lambda: [text for text in queries if not query(text)])
    print(
        f"otlp: {len(scraped)} metrics have their scraped names, and {len(queries)} queries have data"
    )


def main():
    with contextlib.ExitStack() as stack:
        os.chdir(stack.enter_context(tempfile.TemporaryDirectory(prefix="atoll-otlp-")))
        sink = http.server.HTTPServer(("127.0.0.1", 0), Sink)
        threading.Thread(target=sink.serve_forever, daemon=True).start()
        prometheus, scraped, collector = (f"127.0.0.1:{port}" for port in free_ports(3))
        job = {
            "job_name": "collector",
            "honor_labels": True,
            "scrape_interval": "2s",
            "static_configs": [{"targets": [scraped]}],
        }
        pathlib.Path("prometheus.yml").write_text(json.dumps({"scrape_configs": [job]}))
        start(
            stack,
            "prometheus",
            "--config.file=prometheus.yml",
            "--storage.tsdb.path=tsdb",
            "--log.level=warn",
            f"--web.listen-address={prometheus}",
        )
        start_collector(stack, collector, f"127.0.0.1:{sink.server_port}", scraped)
        os.environ.update(
            OTEL_EXPORTER_OTLP_ENDPOINT=f"https://{collector}",
            OTEL_METRIC_EXPORT_INTERVAL="2000",
            OTEL_EXPORTER_OTLP_HEADERS="Authorization=Bearer%20secret",
            OTEL_EXPORTER_OTLP_COMPRESSION="gzip",
            OTEL_EXPORTER_OTLP_CERTIFICATE=os.path.abspath("tls.crt"),
        )
        cluster = DevCluster(PROGRAM, pathlib.Path(), 120)
        stack.callback(cluster.close)
        cluster.wait_healthy()
        check_spans(cluster.exports())
        cluster.atoll("repair", "start")
        check_metrics(cluster, prometheus)


main()
