"""The chart's life cycle, driven by Helm and the Kubernetes controllers."""

import random
from concurrent.futures import ThreadPoolExecutor

from control_plane import ApiError
from network import request
from release import ZONES
from support import wait_for

SEEDS = [f"atoll-{zone}-0" for zone in ZONES]


def wait_for_new_addresses(release, old):
    def moved():
        new = release.addresses()
        return all(new.get(name, address) != address for name, address in old.items())

    wait_for("ready pods with new addresses", moved)


def test_nodes_start_in_any_order_and_survive_new_addresses(release, api):
    first, second, third = order = random.sample(SEEDS, 3)
    print("order:", order)
    release.kubelet.held = {second, third}
    with ThreadPoolExecutor() as pool:
        installed = pool.submit(release.apply)
        address = release.pod(first).address
        wait_for(first, lambda: request(address, 7401, "/livez")[0] == 200)
        assert request(address, 7401, "/readyz")[0] == 503
        assert request(address, 7401, "/trafficz")[0] == 503
        release.kubelet.held = {third}
        release.wait_for_log(second, "met a member or every founder")
        assert release.addresses() == {}
        release.kubelet.held = set()
        installed.result()
    racks = {node["node"]: node["rack"] for node in release.topology()["nodes"]}
    assert racks == {name: release.pod(name).spec["nodeName"].split(".")[0] for name in SEEDS}
    release.load()

    old = {third: release.pod(third).address}
    release.kubelet.held = {third}
    release.shell(f"kubectl delete pod/{third}")
    wait_for("two ready nodes", lambda: len(release.addresses()) == 2)
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": first}}
    dry_run = f"{release.kubelet.prefix}/pods/{first}/eviction?dryRun=All"

    def is_refused():
        try:
            api.call("POST", dry_run, eviction)
        except ApiError as error:
            return "disruption budget" in str(error)
        return False

    wait_for("the disruption budget to refuse an eviction", is_refused)
    release.kubelet.held = set()
    wait_for_new_addresses(release, old)

    for killed in ([first], SEEDS):
        old = {name: release.pod(name).address for name in killed}
        for name in killed:
            release.pod(name).kill()
        wait_for_new_addresses(release, old)
        release.assert_data()

    old = {second: release.pod(second).address}
    release.shell(f"kubectl delete pvc/data-{second} pod/{second}")
    release.wait_for_log(second, "ATOLL_CLUSTER_EXISTS is set")
    wait_for_new_addresses(release, old)
    release.assert_data()

    assert release.atoll("keyspace default-access") == "new keyspaces are closed"
    release.atoll("keyspace grant default web read")
    login = ["--oauth2-bearer", release.atoll("password create web")]
    curl = ["curl", "-f", "--retry", "8", "--cacert", "/etc/atoll/certs/ca.crt"]
    url = "https://atoll-gateway:7480/v1/keyspaces/default/keys/key-7"
    assert release.admin().run(*curl, *login, url) == "value-7"

    seed = f"atoll-nodes.{release.kubelet.namespace}.svc.cluster.local:7400"
    edit = f"""sed 's/^seeds.*/seeds = ["{seed}"]/' $ATOLL_PROFILE >/tmp/client.toml"""
    release.admin().run("sh", "-c", edit)
    assert release.atoll("get key-7 --output raw --profile /tmp/client.toml") == "value-7"


def test_an_update_restarts_one_pod_at_a_time_and_never_drains(release):
    release.apply()
    release.load()
    wait_for("the voters' first decision", lambda: release.topology()["epoch"] > 1)
    topology, old = release.topology(), release.addresses()
    assert "zones cannot be changed" in release.helm("--set=zones={zone-a}").stderr
    release.kubelet.readiness.clear()

    with release.writing("default"), ThreadPoolExecutor() as pool:
        broken = pool.submit(release.helm, "--set=settings.storage.cache_bites=1")
        release.wait_for_log(SEEDS[0], "cache_bites")
        release.wait_for_log("atoll-rollout", f"waiting for pods to start: {SEEDS[0]}")
        release.time_out("rollout")
        assert broken.result().returncode != 0
        assert release.addresses() == {name: old[name] for name in SEEDS[1:]}
        (release.directory / "fix.yaml").write_text("settings: {storage: {cache_bytes: 67108864}}")
        release.apply("--values=fix.yaml")

    changes = [change for change in release.kubelet.readiness if change[0] in SEEDS]
    assert changes == [(name, is_ready) for name in SEEDS for is_ready in (False, True)]
    assert not set(old.values()) & set(release.addresses().values())
    assert release.topology() == topology
    release.assert_data()


def test_scaling_keeps_even_data_with_a_single_replica(release):
    added = ["atoll-zone-a-1", "atoll-zone-b-1"]
    release.apply()
    release.atoll("keyspace create single --rf eu=1")
    release.load("single")
    seeds = release.addresses()

    with release.writing("single"):
        release.apply("--set=replicas=5")
        assert release.weights() == dict.fromkeys(SEEDS + added, 1)
        assert release.topology()["moving"] == 0
        release.apply("--set=replicas=3")
    assert release.weights() == dict.fromkeys(SEEDS, 1)
    wait_for("only the original pods", lambda: release.addresses() == seeds)
    release.assert_data()

    assert release.helm("--set=replicas=4").returncode != 0
    release.wait_for_log("atoll-drain", f"pvc/data-{added[0]}")
    release.shell(f"kubectl delete pvc data-{added[0]}")
    release.apply("--set=replicas=4")
    assert release.weights() == dict.fromkeys(SEEDS + added[:1], 1)
    release.assert_data()


def test_a_node_that_is_not_drained_keeps_its_pod_or_its_volume(release):
    extra = "atoll-zone-a-1"
    release.apply("--set=replicas=4")
    release.atoll("keyspace create single --rf eu=1")
    release.load("single")
    pods = release.addresses()

    release.atoll("topology pause")
    with ThreadPoolExecutor() as pool:
        interrupted = pool.submit(release.helm, "--set=replicas=3")
        release.wait_for_log("atoll-drain", "partitions are left")
        release.time_out("drain")
        assert interrupted.result().returncode != 0
    assert release.weights()[extra] == 0
    release.shell("helm rollback atoll 1")
    release.atoll("topology resume")
    release.atoll("topology show --wait")

    release.atoll("keyspace create wide --rf eu=4")
    assert release.helm("--set=replicas=3").returncode != 0
    release.wait_for_log("atoll-drain", "error")
    assert release.weights() == dict.fromkeys(pods, 1)
    assert release.addresses() == pods

    release.shell("kubectl scale statefulset atoll-zone-a --replicas 1")
    wait_for("the pod to stop", lambda: not release.pod(extra).is_alive())
    release.shell("kubectl scale statefulset atoll-zone-a --replicas 2")
    wait_for_new_addresses(release, {extra: pods[extra]})
    release.assert_data()


def test_an_upgrade_repairs_a_failed_installation_but_does_not_shrink_it(release):
    wrong = "--set=certificates.nodeSecret=atoll-admin"
    assert release.helm(wrong, "--set=replicas=4", "--timeout=5s").returncode != 0
    release.wait_for_log(SEEDS[0], f"the node Secret has no {SEEDS[0]}.crt")
    assert release.helm().returncode != 0
    release.wait_for_log("atoll-drain", "cannot drain atoll-zone-a-1")
    release.apply("--set=replicas=4")
    assert len(release.weights()) == 4


def test_a_release_without_zones_joins_as_another_datacenter(release):
    release.apply()
    release.load()
    release.shell(r"""
        atoll cert node us-0 --cluster shop --dc us --rack default --out certs/us
        kubectl create secret generic us-nodes --from-file certs/ca.crt,certs/us
        kubectl get configmap atoll --output 'jsonpath={.data.join\.toml}' >topology.toml""")
    values = (
        "datacenter=us,replicas=1,certificates.adminSecret=atoll-admin,gateway.allowPlaintext=true"
    )
    join = "--set-file=joinTopology=topology.toml"
    release.apply(f"--set={values}", "--set-json=zones=[]", join, name="us")
    release.atoll("topology factor default us=1")
    release.apply()
    assert release.weights() == dict.fromkeys([*SEEDS, "us-0"], 1)
    assert release.atoll("get key-7 --dc us --output raw") == "value-7"
    assert request(release.pod("us-0").address, 7480, "/v1/openapi.json")[0] == 200
