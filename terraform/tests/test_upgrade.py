"""A deployment of the previous modules upgrades without replacing anything or dropping a rule."""

import json
import subprocess
from pathlib import Path

import boto3
import mock_faults

TESTS = Path(__file__).parent
PREVIOUS = "015f5842"
CLIENTS = "10.9.0.0/16"


def terraform(*words):
    done = subprocess.run(["terraform", *words], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout[-6000:] + done.stderr
    return done.stdout


def configure(**arguments):
    Path("override.tf.json").write_text(
        json.dumps({"module": {"region": {"elastic_max": 2, **arguments}}})
    )


def apply():
    """Returns the type and action of each change."""
    terraform("plan", "-out=plan")
    changes = json.loads(terraform("show", "-json", "plan"))["resource_changes"]
    terraform("apply", "-parallelism=30", "plan")
    return {(c["type"], action) for c in changes for action in c["change"]["actions"]}


def rule_ids(ec2):
    rules = ec2.describe_security_group_rules()["SecurityGroupRules"]
    return {rule["SecurityGroupRuleId"] for rule in rules}


def test_upgrade(cloud, tmp_path, monkeypatch):
    archive = subprocess.check_output(
        ["git", "archive", PREVIOUS, "terraform"], cwd=TESTS.parents[1]
    )
    subprocess.run(["tar", "-x", "-C", tmp_path], input=archive, check=True)
    copy = tmp_path / "copy"
    subprocess.run([TESTS / "stage", tmp_path / "terraform", copy], check=True)
    monkeypatch.chdir(copy / "examples/one-region")
    monkeypatch.setenv("TF_VAR_package", str(copy / "modules/region/tests/package.deb"))
    monkeypatch.setenv("TF_VAR_operator_key", "ssh-ed25519 AAAA alice")
    configure()
    terraform("get")
    apply()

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
    rules, nodes = rule_ids(ec2), json.loads(terraform("output", "-json", "nodes"))

    subprocess.run([TESTS / "stage", TESTS.parent, copy], check=True)
    terraform("get")
    mock_faults.calls.clear()
    changes = apply()
    assert [call for call in mock_faults.calls if "Revoke" in call] == []
    # The manual rule must not conflict with the same network in `client_cidrs`.
    configure(client_cidrs=[CLIENTS])
    changes |= apply()

    assert rules < rule_ids(ec2)
    assert {kind for kind, action in changes if action == "delete"} == set()
    updated = {kind for kind, action in changes if action == "update"}
    assert updated <= {"aws_autoscaling_group", "aws_iam_role_policy", "aws_launch_template"}
    upgraded = json.loads(terraform("output", "-json", "nodes"))
    assert len(nodes) == 3
    for name, node in nodes.items():
        assert node.items() <= upgraded[name].items()

    configure(client_cidrs=[CLIENTS, "10.10.0.0/16"])
    assert {change for change in apply() if change[1] != "no-op"} == {
        ("aws_ec2_managed_prefix_list", "update")
    }
    terraform("plan", "-detailed-exitcode")
