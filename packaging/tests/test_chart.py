"""The rendered chart: Helm's linter, the API server's validation, and wrong values."""

import re

import pytest
from support import CHART, attempt, code_blocks, require, run

VALUES = {
    "defaults": "",
    "manual": code_blocks("deploy/kubernetes.md", "yaml")[0],
    "smallest": """{replicas: 1, seeds: 1, replicationFactor: 1, onePodPerHost: false,
        gateway: {enabled: false}, admin: {enabled: false}}""",
    "scheduling": """{zones: ["1", "2", "3"], replicas: 7, nodeSelector: {disk: ssd},
        tolerations: [{operator: Exists}], priorityClassName: high, podLabels: {team: db},
        podAnnotations: {a: b}, imagePullSecrets: [{name: pull}], storage: {className: fast},
        envFrom: [{secretRef: {name: otel}}], gateway: {allowPlaintext: true}}""",
    "protocols": "{gateway: {enabled: false}, redis: {enabled: true}, memcached: {enabled: true}}",
    "named networks": code_blocks("deploy/kubernetes.md", "yaml")[1],
    "backups to S3": code_blocks("deploy/kubernetes.md", "yaml")[2],
    "external": code_blocks("deploy/kubernetes.md", "yaml")[3],
    "backups to a volume": """backup: {enabled: true, existingClaim: vault, noEncryption: true,
        keep: {hourly: 0, last: 3}, extraArgs: [--level=ALL], env: [{name: A, value: b}],
        podLabels: {team: db}, podAnnotations: {a: b}}""",
}
BACKUP = "backup.enabled=true,backup.existingClaim=vault"
MEMCACHED = "memcached.enabled=true"
NETWORK = f"{MEMCACHED},memcached.allowFrom[0].ipBlock.cidr"
SERVICE = f"{NETWORK}=10.0.0.0/8,memcached.otherPorts=open,memcached.services.x.type"


@pytest.fixture(autouse=True)
def helm():
    require("helm")


def render(values, *options):
    return run("helm", "template", "atoll", CHART, "--values=-", *options, input=values)


def render_backup(name, *options):
    return render(VALUES[name], "--show-only=templates/backup.yaml", *options)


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


def test_argo_cd_drains_before_the_pods_change_and_rolls_out_beside_them() -> None:
    waves = {}
    for manifest in render("").split("---\n")[1:]:
        kind, name = re.search(
            r"^kind: (\w+)\nmetadata:\n  name: (\S+)", manifest, re.MULTILINE
        ).groups()
        wave = re.search(r'sync-wave: "(.+)"', manifest)
        waves[name if kind == "Job" else kind] = int(wave[1]) if wave else 0
        assert ("argoproj.io/hook: Sync" in manifest) == (kind == "Job")
    needed = max(waves[kind] for kind in ("ConfigMap", "ServiceAccount", "Role", "RoleBinding"))
    assert needed < waves["atoll-drain"] < waves["StatefulSet"] == waves["atoll-rollout"]


@pytest.mark.parametrize(
    ("values", "progress", "total"),
    [
        ("", 1800, 86400),
        ("hooks: null", 1800, 86400),
        ("hooks: {progressDeadlineSeconds: 1000000, activeDeadlineSeconds: 9}", 1000000, 9),
    ],
)
def test_both_hooks_have_deadlines(values: str, progress: int, total: int) -> None:
    hooks = render(values, "--show-only=templates/hooks.yaml")
    assert re.findall(r'PROGRESS_DEADLINE\s+value: "(.*)"', hooks) == [str(progress)] * 2
    assert hooks.count(f"activeDeadlineSeconds: {total}\n") == 2


def test_the_console_is_served_under_service_names_and_configured_ones() -> None:
    manifests = render("settings: {gateway: {console_hosts: [db.test]}}", "--namespace=shop")
    hosts = re.search("console_hosts = (.*)", manifests)[1]
    for host in ("db.test", "atoll-gateway", "atoll-gateway.shop.svc.cluster.local"):
        assert f'"{host}"' in hosts


def test_external_addresses_change_neither_the_pods_nor_the_bootstrap_file() -> None:
    pods = "--show-only=templates/statefulsets.yaml"
    assert render(VALUES["external"], pods) == render(
        "{external: null, rolloutIgnores: null}", pods
    )
    files = render(VALUES["external"], "--show-only=templates/configmap.yaml")
    bootstrap, join, admin = re.split(r"join\.toml|admin\.toml", files)
    assert "example.com" not in bootstrap + admin
    assert '"atoll-2.eu.example.com:7400"' in join and ".svc." not in join
    services = render(VALUES["external"], "--show-only=templates/external.yaml")
    assert re.findall(r"pod-name: (\S+)", services) == ["atoll-0", "atoll-1", "atoll-2"]
    assert services.count("publishNotReadyAddresses: true") == 3


def test_an_upgrade_declares_that_the_cluster_exists_without_changing_the_pods() -> None:
    files, pods = (f"--show-only=templates/{name}.yaml" for name in ("configmap", "statefulsets"))
    assert " cluster-exists:" not in render("", files)
    assert ' cluster-exists: "true"' in render("", files, "--is-upgrade")
    installed = render(VALUES["manual"], pods)
    assert installed == render(VALUES["manual"], pods, "--is-upgrade")
    assert "key: cluster-exists, optional: true" in installed and "OTEL_" in installed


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


@pytest.mark.parametrize("values", ["", "backup: null"])
def test_backups_are_off_by_default(values):
    assert "atoll-backup" not in render(values)


def test_only_the_backup_pod_gets_the_key_and_the_s3_credentials():
    everything = render(VALUES["backups to S3"])
    manifests = render_backup("backups to S3")
    for text in ('secretName: "atoll-backup"', '"atoll-s3"', "backup/backup.key", "s3://shop"):
        assert manifests.count(text) == everything.count(text) == 1
    assert "{name: metrics, port: 7490}" in manifests
    assert not re.search("no-encryption|claimName|AWS_ENDPOINT_URL|AWS_CA_BUNDLE", manifests)


def test_backups_take_an_endpoint_a_ca_and_a_service_account():
    values = "backup.s3.endpoint=https://s3.test,backup.s3.caSecret=ca,backup.serviceAccountName=a"
    manifests = render_backup("backups to S3", f"--set={values}")
    assert 'AWS_ENDPOINT_URL, value: "https://s3.test"' in manifests
    assert 'AWS_CA_BUNDLE, value: "/etc/atoll/s3/ca.crt"' in manifests
    assert "mountPath: /etc/atoll/s3," in manifests and 'secretName: "ca"' in manifests
    assert 'serviceAccountName: "a"' in manifests


def test_backup_values_become_options():
    manifests = render_backup("backups to a volume")
    options = " ".join(re.findall(r'- "?--([\w=-]+)', manifests))
    assert options == "every=1h keep-daily=7 keep-last=3 keep-weekly=4 no-encryption level=ALL"
    assert 'claimName: "vault"' in manifests
    assert not re.search("AWS_|KEY_FILE|/etc/atoll/backup", manifests)


def test_the_backup_location_is_a_variable_that_older_images_ignore():
    manifests = render_backup("backups to a volume", "--set=backup.location=eu")
    assert 'ATOLL_BACKUP_LOCATION, value: "eu"' in manifests and "--location" not in manifests


@pytest.mark.parametrize("value", ["", "null"])
def test_the_backup_location_is_never_guessed(value):
    assert "LOCATION" not in render_backup("backups to S3", f"--set=backup.location={value}")


def test_a_suspended_schedule_keeps_a_pod_for_restores():
    manifests = render_backup("backups to S3", "--set=backup.suspend=true")
    assert "[sleep, infinity]" in manifests and "ATOLL_BACKUP_KEY_FILE" in manifests
    assert "--every" not in manifests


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
        ("backup.enabled=true", "exactly one repository"),
        (f"{BACKUP},backup.s3.url=s3://bucket", "exactly one repository"),
        (f"{BACKUP},backup.s3.region=x", "does not apply to a volume"),
        (f"{BACKUP},backup.noEncryption=true,backup.keySecret=x", "turns encryption off"),
        (f"{BACKUP},backup.extraArgs[0]=--keep-last=1", "--keep-last is managed by the chart"),
        (f"{BACKUP},backup.extraArgs[0]=--location=eu", "--location is managed by the chart"),
        (f"{BACKUP},backup.every=null", "--reset-then-reuse-values"),
        (f"{BACKUP},gateway.services.backup.port=1", "choose another key"),
        ("external.addresses.atoll-0=a:1", "lacks atoll-1"),
        ("external.addresses.atoll-0=a", "atoll-0"),
        ("external.domain=x,external.addresses.atoll-0=atoll-1.x:7400", "same external address"),
        ("backup.every=@hourly", "every"),
        ("backup.location=s3://bucket", "location"),
        ("backup.keep.yearly=1", "yearly"),
        ("backup.s3.url=bucket/prefix", "url"),
    ],
)
def test_wrong_values_are_refused(values, message):
    result = attempt("helm", "template", "atoll", CHART, f"--set={values}")
    assert result.returncode != 0 and message in result.stderr
