"""The chart's readiness probe, and the decisions of its hooks."""

import json
import os
import re
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from subprocess import CompletedProcess
from threading import Thread

import pytest
from support import CHART, attempt, output, require

POD = "a-0.own.svc.test:7400"


def hook(folder: Path, name: str, script: str, **env: str) -> CompletedProcess[str]:
    """Runs `script` in `folder`, with the functions of state.sh and NAME.sh."""
    require("jq")
    source = "".join((CHART / f"scripts/{part}.sh").read_text() for part in ("state", name))
    functions = source.partition("until reconcile")[0]
    return attempt("bash", "-c", f'{functions}cd "$0"; {script}', folder, env=os.environ | env)


def write_stateful_set(folder: Path, metadata: dict[str, object]) -> None:
    items = [{"metadata": metadata, "spec": {"replicas": 1}}]
    (folder / "statefulsets.json").write_text(json.dumps({"items": items}))
    (folder / "pods.json").write_text('{"items": []}')


@pytest.mark.usefixtures("network")
@pytest.mark.parametrize(
    ("traffic", "ready", "code"), [(200, 503, 0), (503, 200, 1), (404, 200, 1)]
)
def test_the_probe_asks_only_about_traffic(traffic: int, ready: int, code: int) -> None:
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
    (tmp_path / "pods.json").write_text(
        json.dumps({"items": list(map(pod, "abc", pods.split(), strict=False))})
    )
    (tmp_path / "statefulsets.json").write_text('{"items":[{"status":{"updateRevision":"new"}}]}')
    nodes = json.dumps([{"name": name} for name in "abc"])
    result = hook(tmp_path, "rollout", "api() { :; }; replace_unready_pods", NODES=nodes)
    assert re.findall(r"replacing (\w)", output(result)) == list(replaced)


@pytest.mark.parametrize(
    ("epoch", "state", "code", "patches"),
    [(1, "unready", 0, 0), (1, "ready", 0, 1), (2, "unready", 0, 1), (2, "ready", 22, 2)],
)
def test_the_cluster_is_recorded_once_it_has_formed(
    tmp_path: Path, epoch: int, state: str, code: int, patches: int
) -> None:
    write_stateful_set(tmp_path, {"name": "a"})
    (tmp_path / "pods.json").write_text(json.dumps({"items": [pod("a-0", f"new-{state}")]}))
    (tmp_path / "topology.json").write_text(json.dumps({"epoch": epoch}))
    script = f'api() {{ echo "$*" >&2; return {code}; }}; record_cluster || :; record_cluster'
    result = hook(tmp_path, "rollout", script, RELEASE="a", NODES='[{"name": "a-0"}]')
    assert (result.returncode, result.stderr.count("PATCH api/v1 configmaps/a")) == (code, patches)


@pytest.mark.parametrize(
    ("address", "local", "wanted", "change"),
    [
        (POD, None, POD, ""),
        (POD, None, "x:1", f"local-address a-0 {POD}"),
        (POD, POD, "x:1", "address a-0 x:1"),
        ("x:1", None, "x:1", f"local-address a-0 {POD}"),
        ("x:1", POD, "x:1", ""),
        ("x:1", POD, POD, f"address a-0 {POD}"),
        (POD, POD, POD, "local-address a-0 none"),
        ("a-0.other.svc.test:7400", None, POD, ""),
    ],
)
def test_addresses_follow_the_values(
    tmp_path: Path, address: str, local: str | None, wanted: str, change: str
) -> None:
    member = {"node": "a-0", "dc": "eu", "address": address, "local_address": local}
    (tmp_path / "topology.json").write_text(json.dumps({"nodes": [member]}))
    write_stateful_set(tmp_path, {"name": "a"})
    nodes = json.dumps([{"name": "a-0", "address": wanted}])
    script = 'atoll() { echo -n "${*:2}"; }; update_addresses'
    result = hook(tmp_path, "rollout", script, NODES=nodes, DATACENTER="eu", DOMAIN="own.svc.test")
    assert (result.stdout, result.stderr, result.returncode) == (change, "", int(bool(change)))


@pytest.mark.parametrize(("zones", "code"), [(["a"], 0), (["b"], 2)])
def test_the_drain_refuses_a_changed_fixed_value(
    tmp_path: Path, zones: list[str], code: int
) -> None:
    annotations = {"atoll/fixed-values": '{"zones": ["a"]}'}
    write_stateful_set(tmp_path, {"name": "a", "annotations": annotations})
    stubs = """api() { echo '"NotFound"'; false; }; list() { :; }; atoll() { false; }; """
    env = {
        "RELEASE": "a",
        "NODES": '[{"name": "a-0"}]',
        "FIXED_VALUES": json.dumps({"zones": zones}),
    }
    result = hook(tmp_path, "state", f"{stubs} . {CHART}/scripts/drain.sh", **env)
    assert result.returncode == code, result
    assert ('back to zones=["a"]' in result.stderr) == bool(code)


# Each pause takes 10 seconds of a fake clock. Unsetting SECONDS detaches it from the real one.
CLOCK = "unset SECONDS; SECONDS=0; PROGRESS_DEADLINE=30; sleep() { SECONDS=$((SECONDS + 10)); }; "


@pytest.mark.parametrize(
    ("step", "code"),
    [
        ("moving $((100 - SECONDS))", 0),
        ("moving 5", 2),
        ("moving $((SECONDS % 20))", 2),
        ("rm -f pods.json", 2),
    ],
)
def test_a_rollout_fails_only_without_progress(tmp_path: Path, step: str, code: int) -> None:
    write_stateful_set(tmp_path, {"name": "a"})
    loop = "".join((CHART / "scripts/rollout.sh").read_text().partition("until reconcile")[1:])
    stubs = 'moving() { jq -n "{moving: $1}" >topology.json; }; '
    stubs += f"reconcile() {{ {step}; ((SECONDS == 100)); }}; "
    result = hook(tmp_path, "rollout", CLOCK + stubs + loop, NODES="[]")
    assert result.returncode == code, result
    assert ("no progress for 30 seconds" in result.stderr) == bool(code)


@pytest.mark.parametrize(
    ("stub", "code", "advice"),
    [
        ("api() { :; }", 2, "remove its finalizers"),
        ("apply() { exec tail -f /dev/null; }", 2, "finish the drain"),
        ("sleep() { :; }; apply() { return 4; }", 4, ""),
        ("sleep() { :; }; apply() { :; }", 0, ""),
    ],
)
def test_a_drain_ends(tmp_path: Path, stub: str, code: int, advice: str) -> None:
    write_stateful_set(tmp_path, {"name": "a"})
    topology = json.dumps({"moving": 1, "nodes": [{"node": "a-0", "address": POD}]})
    stubs = """api() { echo '"NotFound"'; false; }; list() { :; }; atoll() { "$2"; }; """
    script = f"{CLOCK}{stubs} show() {{ echo '{topology}'; }}; {stub}; . {CHART}/scripts/drain.sh"
    result = hook(tmp_path, "state", script, RELEASE="a", NODES="[]", DOMAIN="own.svc.test")
    assert result.returncode == code, result
    assert advice in result.stderr
