"""What `node/report` publishes for the alarms, with stand-ins for the node and the AWS CLI."""

import json
import os
import subprocess
import sys
import threading
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path

import pytest

REPORT = Path(__file__).parents[1] / "modules/region/node/report"
METRICS = """\
# TYPE atoll_cluster_nodes gauge
atoll_cluster_nodes{node="eu-1",dc="eu",peer_dc="eu",state="up"} 4
atoll_cluster_nodes{node="eu-1",dc="eu",peer_dc="eu",state="down"} 1
atoll_cluster_nodes{node="eu-1",dc="eu",peer_dc="eu-2",state="down"} 3
atoll_tls_certificate_remaining_seconds{node="eu-1",dc="eu"} 864000
atoll_tls_gateway_certificate_remaining_seconds{node="eu-1",dc="eu"} -43200
atoll_tls_client_certificate_remaining_seconds{node="eu-1",dc="eu"} 60
atoll_tls_ca_remaining_seconds{node="eu-1",dc="eu"} 8640000
"""


def report(folder, metrics):
    """Its output is the metric data that the CLI got."""
    (folder / "aws").write_text('#!/bin/sh\necho "$8"\n')
    (folder / "aws").chmod(0o755)
    if metrics is not None:
        (folder / "metrics").write_text(metrics)
    with HTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=folder)) as node:
        threading.Thread(target=node.handle_request, daemon=True).start()
        words = [sys.executable, REPORT, str(node.server_port), "eu-west-1", "Atoll/shop", "eu"]
        environment = os.environ | {"PATH": str(folder), "no_proxy": "*"}
        return subprocess.run(words, env=environment, capture_output=True, text=True, check=False)


def test_the_own_datacenter_and_the_servers_certificates_are_published(tmp_path):
    data = json.loads(report(tmp_path, METRICS).stdout)
    assert [(each["MetricName"], each["Value"]) for each in data] == [
        ("NodesDown", 1),
        *(("CertificateDaysLeft", days) for days in (10, -0.5, 100)),
    ]
    assert all(each["Dimensions"] == [{"Name": "Datacenter", "Value": "eu"}] for each in data)


@pytest.mark.parametrize(("metrics", "error"), [(None, "cannot read"), ("", "no metrics")])
def test_a_node_without_metrics_is_not_reported_as_healthy(tmp_path, metrics, error):
    done = report(tmp_path, metrics)
    assert (done.returncode, done.stdout) == (1, "") and error in done.stderr
