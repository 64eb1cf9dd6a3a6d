"""The rendered chart: Helm's linter, the API server's validation, and wrong values."""

import re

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
    "protocols": "{gateway: {enabled: false}, redis: {enabled: true}, memcached: {enabled: true}}",
    "named networks": code_blocks("kubernetes.md", "yaml")[1],
}
MEMCACHED = "memcached.enabled=true"
NETWORK = f"{MEMCACHED},memcached.allowFrom[0].ipBlock.cidr"
SERVICE = f"{NETWORK}=10.0.0.0/8,memcached.otherPorts=open,memcached.services.x.type"


@pytest.fixture(autouse=True)
def helm():
    require("helm")


def render(values, *options):
    return run("helm", "template", "atoll", CHART, "--values=-", *options, input=values)


def submit(api, values):
    manifests = render(values)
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


@pytest.mark.parametrize("values", ["", "{redis: null, memcached: null}"])
def test_redis_and_memcached_are_off_by_default(values):
    assert not re.search("redis|memcached|NetworkPolicy", render(values))


def test_redis_and_memcached_use_tls_and_need_no_http():
    manifests = render(VALUES["protocols"])
    for name, port in (("redis", 6379), ("memcached", 11211)):
        assert f'{name} = "@ANY@:{port}"' in manifests
        assert f"{{name: {name}, containerPort: {port}}}" in manifests
        assert re.search(rf"port: {port}\s+targetPort: {name}", manifests)
    assert "gateway/tls.crt" in manifests and "secretName: atoll-gateway" in manifests
    assert not re.search("7480|plaintext|_client", manifests)


@pytest.mark.parametrize(("others", "ports"), [("open", ["7400", "7401", "7480"]), ("closed", [])])
def test_only_named_networks_reach_memcached_without_credentials(others, ports):
    arguments = VALUES["named networks"], f"--set=memcached.otherPorts={others}"
    manifests = render(*arguments)
    assert 'memcached_client = "cache"' in manifests and 'plaintext = ["memcached"]' in manifests
    policy = render(*arguments, "--show-only=templates/networkpolicy.yaml")
    restricted, _, unrestricted = policy.partition("- ports:")
    assert "10.9.1.0/24" in restricted and "port: 11211" in restricted
    assert re.findall(r"port: (\d+)", unrestricted) == ports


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
        ("settings.gateway.memcached_client=x", "use the redis and memcached values"),
        ("redis.enabled=true,redis.services.gateway.port=1", "choose another key"),
        (f"{MEMCACHED},memcached.client=x", "needs memcached.allowFrom"),
        (f"{MEMCACHED},memcached.plaintext=true", "needs memcached.allowFrom"),
        (f"{MEMCACHED},gateway.allowPlaintext=true", "needs memcached.allowFrom"),
        (f"{NETWORK}=0.0.0.0/0", "admits every address"),
        (f"{NETWORK}=10.0.0.0/8", "set memcached.otherPorts"),
        (f"{SERVICE}=NodePort", "externalTrafficPolicy"),
        (f"{SERVICE}=LoadBalancer,memcached.services.x.externalTrafficPolicy=Local", "Ranges"),
    ],
)
def test_wrong_values_are_refused(values, message):
    result = attempt("helm", "template", "atoll", CHART, f"--set={values}")
    assert result.returncode != 0 and message in result.stderr
