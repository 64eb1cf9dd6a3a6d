"""The rendered chart: Helm's linter, the API server's validation, and wrong values."""

import pytest
from support import CHART, attempt, code_blocks, require, run

VALUES = {
    "defaults": "",
    "manual": code_blocks("kubernetes.md", "yaml")[0],
    "smallest": """{replicas: 1, seeds: 1, replicationFactor: 1, onePodPerHost: false,
        gateway: {enabled: false}, admin: {enabled: false}}""",
    "scheduling": """{zones: ["1", "2", "3"], replicas: 7, nodeSelector: {disk: ssd},
        tolerations: [{operator: Exists}], priorityClassName: high, podLabels: {team: db},
        podAnnotations: {a: b}, imagePullSecrets: [{name: pull}], storage: {className: fast},
        envFrom: [{secretRef: {name: otel}}], gateway: {allowPlaintext: true}}""",
}


@pytest.fixture(autouse=True)
def helm():
    require("helm")


def submit(api, values):
    manifests = run("helm", "template", "atoll", CHART, "--values=-", input=values)
    command = "kubectl create --dry-run=server --validate=strict --warnings-as-errors --filename=-"
    return attempt(*command.split(), input=manifests, env=api.environment(api.create_namespace()))


@pytest.mark.parametrize("name", VALUES)
def test_lint_passes(name):
    report = run("helm", "lint", "--strict", CHART, "--values=-", input=VALUES[name])
    assert "0 chart(s) failed" in report


@pytest.mark.parametrize("name", VALUES)
def test_the_restricted_profile_accepts_the_chart(api, name):
    result = submit(api, VALUES[name])
    assert (result.returncode, result.stderr) == (0, "")
    assert "statefulset.apps/atoll" in result.stdout


def test_the_restricted_profile_is_in_effect(api):
    result = submit(api, "podSecurityContext: {runAsNonRoot: false}")
    assert result.returncode != 0 and "PodSecurity" in result.stderr


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ("replica=4", "replica"),
        ("replicas=2", "replicas (2) is below seeds (3)"),
        ("replicationFactor=5", "replicationFactor is above seeds"),
        ("partitions=1000", "power of two"),
        ("zones={a,a}", "zones"),
        (f"zones={{{'z' * 50}}}", "shorter release name"),
        ("settings.node.id=x", "settings.node is managed by the chart"),
        ("settings.gateway.http=x", "use the gateway values"),
        ("gateway.allowPlaintext=true,gateway.tlsSecret=x", "turns TLS off"),
        ("gateway.services.nodes.port=1", "choose another key"),
        ("joinTopology=topology.toml", "--set-file"),
    ],
)
def test_wrong_values_are_refused(values, message):
    result = attempt("helm", "template", "atoll", CHART, f"--set={values}")
    assert result.returncode != 0 and message in result.stderr
