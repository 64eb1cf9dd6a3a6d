"""The chart's readiness probe, and the rollout's choice of unready pods."""

import json
import os
import re
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread

import pytest
from support import CHART, attempt, require, run


@pytest.mark.usefixtures("network")
@pytest.mark.parametrize(
    ("traffic", "ready", "code"), [(200, 503, 0), (503, 200, 1), (404, 200, 0), (404, 503, 1)]
)
def test_the_probe_falls_back_only_on_an_older_image(traffic: int, ready: int, code: int) -> None:
    class Admin(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_error({"/trafficz": traffic, "/readyz": ready}[self.path])

    require("curl")
    with HTTPServer(("127.0.0.1", 0), Admin) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        result = attempt("sh", CHART / "scripts/probe.sh", f"http://localhost:{server.server_port}")
        server.shutdown()
    assert result.returncode == code, result


def pod(name: str, description: str) -> dict[str, object]:
    revision, state = description.split("-")
    return {
        "metadata": {"name": name, "labels": {"controller-revision-hash": revision}},
        "status": {
            "containerStatuses": [{"started": state != "down"}],
            "conditions": [{"type": "Ready", "status": str(state == "ready")}],
        },
    }


@pytest.mark.parametrize(
    ("pods", "replaced"),
    [
        ("old-down old-down old-unready", "ab"),
        ("old-unready old-unready old-unready", "a"),
        ("old-unready old-unready", ""),
        ("new-down old-unready old-unready", ""),
        ("new-unready old-unready old-unready", "b"),
        ("new-unready old-ready old-ready", ""),
    ],
)
def test_started_pods_are_replaced_one_at_a_time(tmp_path: Path, pods: str, replaced: str) -> None:
    require("jq")
    (tmp_path / "pods.json").write_text(json.dumps({"items": list(map(pod, "abc", pods.split()))}))
    (tmp_path / "statefulsets.json").write_text('{"items":[{"status":{"updateRevision":"new"}}]}')
    source = "".join((CHART / f"scripts/{name}.sh").read_text() for name in ("state", "rollout"))
    functions = source.partition("until reconcile")[0]
    script = functions + 'api() { :; }; cd "$0"; replace_unready_pods'
    env = os.environ | {"NODES": json.dumps([{"name": name} for name in "abc"])}
    output = run("bash", "-c", script, tmp_path, env=env)
    assert re.findall(r"replacing (\w)", output) == list(replaced)
