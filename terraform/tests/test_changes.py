"""No plan destroys data that has not been handed over, and a deliberate destroy works."""

import base64
import gzip

import boto3
import mock_faults
import pytest
from deployment import Deployment, complete_hook, resident_provider, start_server
from edits import DEPLOYED, EU, MOVE, SCALE_IN, cases, edited

GROUP = "atoll-shop-eu-a"
VOLUME = 'module.region.aws_ebs_volume.node["eu-a-1"]'
AS_CHANGE_NODES = "-replace=module.plan.terraform_data.topology"
CLUSTER_CASES, BACKUP_CASES = cases("plan", "region"), cases("backups")


@pytest.fixture(scope="module", autouse=True)
def provider(mock_server):
    with resident_provider():
        yield


def plan_with(cluster, values, *options):
    modules = edited(values)
    cluster.configure(plan=modules["plan"], region=modules["region"])
    return cluster.plan(*options)


def assert_outcome(plan, advice):
    if advice:
        assert advice in plan.errors
    else:
        assert plan.harmed() == set() and plan.changes


def machines(region="eu-west-1"):
    """The state of each instance that is not terminated."""
    found = boto3.resource("ec2", region).instances.all()
    return {each.id: each.state["Name"] for each in found if each.state["Name"] != "terminated"}


def destroy(deployment, region):
    deployment.apply("-destroy")
    assert deployment.terraform("state", "list") == ""
    assert machines(region) == {}
    assert boto3.client("ec2", region).describe_volumes()["Volumes"] == []


@pytest.fixture(scope="module")
def deployed(provider, tmp_path_factory):
    """Deploys the defaults, and then `DEPLOYED`. In the end, destroy must remove everything."""
    cluster = Deployment(tmp_path_factory.mktemp("cluster"), "one-region")
    for version in "123":
        (cluster.root / f"{version}.deb").write_text(version)
    cluster.configure(plan=DEPLOYED["plan"])
    cluster.apply()
    cluster.configure(plan=DEPLOYED["plan"], region=DEPLOYED["region"])
    assert cluster.apply("-refresh=false").harmed() == set()
    yield cluster
    cluster.configure(plan=DEPLOYED["plan"], region=DEPLOYED["region"])
    start_server(GROUP)
    destroy(cluster, "eu-west-1")


@pytest.fixture
def cluster(deployed):
    deployed.configure(plan=DEPLOYED["plan"], region=DEPLOYED["region"])
    return deployed


@pytest.fixture
def server(cluster):
    name = start_server(GROUP)
    yield name
    if name in machines():
        begin_handover(name)
        complete_hook(GROUP, name, "end")


def begin_handover(server):
    boto3.client("autoscaling").terminate_instance_in_auto_scaling_group(
        InstanceId=server, ShouldDecrementDesiredCapacity=True
    )


@pytest.mark.parametrize("case", CLUSTER_CASES)
def test_edit(cluster, server, case):
    values, advice = CLUSTER_CASES[case]
    assert_outcome(plan_with(cluster, values), advice)


def test_other_user_data_and_more_nodes_change_no_machine(cluster):
    with open(cluster.root / "../../modules/region/node/prepare", "a") as script:
        script.write("# other user data\n")
    more = {"plan.regions.eu.zones": {"a": 4, "b": 1}}
    assert plan_with(cluster, more, AS_CHANGE_NODES).harmed() == set()


def test_options_do_not_get_past_the_guards(cluster, server):
    moved = {"plan.regions.eu.region": "eu-west-2"}
    assert MOVE in plan_with(cluster, moved, f"-target={VOLUME}").errors
    groups = "-target=module.region.aws_autoscaling_group.rack"
    assert SCALE_IN in plan_with(cluster, {"region.elastic_max": 0}, groups).errors
    without_zone = {"plan.regions.eu.zones": {"b": 3}}
    assert SCALE_IN in plan_with(cluster, without_zone, AS_CHANGE_NODES).errors


def test_a_group_is_deleted_only_after_the_handover(cluster, server):
    off = {"region.elastic_max": 0}
    boto3.client("ec2").stop_instances(InstanceIds=[server])
    begin_handover(server)
    assert server in plan_with(cluster, off).errors
    complete_hook(GROUP, server, "end")
    deleted = {'aws_autoscaling_group.rack["a"]', "aws_kms_key.signer[0]"}
    assert plan_with(cluster, off).harmed() == deleted


def test_the_guards_work_during_a_zone_outage(cluster, server, monkeypatch):
    monkeypatch.setattr(mock_faults, "disrupted_zones", {"eu-west-1b"})
    assert cluster.plan().harmed() == set()


@pytest.mark.parametrize("how", ["replaced", "forgotten"])
def test_a_new_volume_gets_a_new_machine(cluster, how):
    ec2, before = boto3.client("ec2"), cluster.nodes()
    old = before.pop("eu-a-1")
    if how == "replaced":
        cluster.apply("-refresh=false", f"-replace={VOLUME}")
    else:
        cluster.terraform("state", "rm", VOLUME)
        cluster.apply("-refresh=false")
        ec2.delete_volume(VolumeId=old["disk"])  # fails unless it was kept and detached
    after = cluster.nodes()
    new = after.pop("eu-a-1")
    assert after == before and new["disk"] != old["disk"]
    assert machines() == {node["instance"]: "running" for node in (new, *after.values())}
    data = ec2.describe_instance_attribute(InstanceId=new["instance"], Attribute="userData")
    assert new["disk"] in gzip.decompress(base64.b64decode(data["UserData"]["Value"])).decode()


@pytest.fixture(scope="module")
def backups(tmp_path_factory):
    backups = Deployment(tmp_path_factory.mktemp("backups"), "backups")
    # Only the bucket holds data, and the provider is slow to confirm lifecycle rules.
    backups.apply("-target=module.backups.aws_s3_bucket.backups")
    return backups


@pytest.mark.parametrize("case", BACKUP_CASES)
def test_edit_of_backups(backups, case):
    values, advice = BACKUP_CASES[case]
    backups.configure(backups=edited(values)["backups"])
    assert_outcome(backups.plan(), advice)


def test_destroy_starts_again_after_a_failed_first_apply(tmp_path):
    cluster, tokyo = Deployment(tmp_path, "one-region"), "ap-northeast-1"

    def configure(**zones):
        regions = {"eu": EU | {"region": tokyo, "zones": zones}}
        cluster.configure(plan={"cluster": "first", "regions": regions})

    configure(a=1, b=1)
    assert f"{tokyo}b" in cluster.planned("apply", "-auto-approve").errors
    configure(a=1, c=1)
    assert "terraform destroy" in cluster.plan().errors
    destroy(cluster, tokyo)
    assert ("aws_instance", "create") in cluster.plan().actions()
