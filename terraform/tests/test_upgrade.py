"""A deployment of earlier modules upgrades without replacing anything or dropping a rule."""

import boto3
import mock_faults
import pytest
from deployment import Deployment, resident_provider, start_server
from edits import MOVE, SCALE_IN

CLIENTS = "10.9.0.0/16"
EU = {"region": "eu-west-1", "cidr": "10.1.0.0/16", "zones": {"a": 1, "b": 1, "c": 1}}


@pytest.fixture(autouse=True)
def provider(cloud):
    with resident_provider():
        yield


def configure(cluster, eu=EU, **arguments):
    cluster.configure(plan={"regions": {"eu": eu}}, region={"elastic_max": 2, **arguments})


def deploy(folder, release):
    cluster = Deployment(folder, "one-region", release)
    configure(cluster)
    cluster.apply()
    return cluster


def kinds(changes, *actions):
    return {kind for kind, action in changes if action in actions}


def rule_ids(ec2):
    rules = ec2.describe_security_group_rules()["SecurityGroupRules"]
    return {rule["SecurityGroupRuleId"] for rule in rules}


def assert_guarded(cluster):
    configure(cluster, elastic_max=0)
    assert SCALE_IN in cluster.plan().errors
    configure(cluster, EU | {"region": "eu-central-1"})
    assert MOVE in cluster.plan().errors
    configure(cluster)
    replaced = cluster.plan('-replace=module.region.aws_ebs_volume.node["eu-a-1"]').harmed()
    parts = ("aws_ebs_volume", "aws_instance", "aws_volume_attachment")
    assert replaced == {f'{part}.node["eu-a-1"]' for part in parts}


def test_the_last_release_is_kept_and_guarded(tmp_path):
    cluster = deploy(tmp_path, "d5bae545")
    nodes, server = cluster.nodes(), start_server("atoll-shop-eu-b")

    cluster.install()
    assert_guarded(cluster)  # an edit in the same plan as the upgrade
    upgrade = cluster.apply()
    assert upgrade.harmed() == kinds(upgrade.actions(), "delete", "replace") == set()
    assert len(nodes) == 3 and cluster.nodes() == nodes
    (found,) = boto3.client("autoscaling").describe_auto_scaling_instances()["AutoScalingInstances"]
    assert (found["InstanceId"], found["LifecycleState"]) == (server, "InService")
    cluster.terraform("plan", "-detailed-exitcode")
    assert_guarded(cluster)


def test_inline_rules_are_kept(tmp_path):
    cluster = deploy(tmp_path, "015f5842")
    ec2 = boto3.client("ec2")
    by_name = [{"Name": "group-name", "Values": ["atoll-shop-nodes"]}]
    group = ec2.describe_security_groups(Filters=by_name)["SecurityGroups"][0]["GroupId"]
    rule = {
        "IpProtocol": "udp",
        "FromPort": 7400,
        "ToPort": 7400,
        "IpRanges": [{"CidrIp": CLIENTS}],
    }
    ec2.authorize_security_group_ingress(GroupId=group, IpPermissions=[rule])
    ec2.authorize_security_group_egress(GroupId=group, IpPermissions=[rule])
    rules, nodes = rule_ids(ec2), cluster.nodes()

    cluster.install()
    mock_faults.calls.clear()
    changes = cluster.apply().actions()
    assert [call for call in mock_faults.calls if "Revoke" in call] == []
    # The manual rule must not conflict with the same network in `client_cidrs`.
    configure(cluster, client_cidrs=[CLIENTS])
    changes |= cluster.apply().actions()

    assert rules < rule_ids(ec2)
    assert kinds(changes, "delete", "replace") == set()
    assert kinds(changes, "update") <= {
        "aws_autoscaling_group",
        "aws_cloudwatch_metric_alarm",
        "aws_iam_role_policy",
        "aws_launch_template",
        "aws_security_group",
    }
    upgraded = cluster.nodes()
    assert len(nodes) == 3
    for name, node in nodes.items():
        assert node.items() <= upgraded[name].items()

    configure(cluster, client_cidrs=[CLIENTS, "10.10.0.0/16"])
    assert cluster.apply().actions() == {("aws_ec2_managed_prefix_list", "update")}
    cluster.terraform("plan", "-detailed-exitcode")
