"""`node/servers` with the real AWS CLI, against Auto Scaling groups that misbehave."""

import io
import json
import runpy
import shutil
import subprocess
import sys
import threading
from pathlib import Path
from unittest.mock import patch

import boto3
import mock_faults
import mock_groups
import pytest
from moto.autoscaling.models import autoscaling_backends
from moto.core import DEFAULT_ACCOUNT_ID

MODULE = Path(__file__).parents[1] / "modules/region"
REGION = "eu-west-1"
HOUR = 3600
CALLS_MAX = 5  # terminating a pending instance takes three calls


class Datacenter:
    """Racks `a` and `b`, each with a group of at most two instances, unprotected at launch."""

    def __init__(self, cli):
        self.cli = cli
        self.ec2, self.scaling = boto3.client("ec2"), boto3.client("autoscaling")
        self.backend = autoscaling_backends[DEFAULT_ACCOUNT_ID][REGION]
        template = {"ImageId": "ami-0000000000000a064", "InstanceType": "m6i.large"}
        self.ec2.create_launch_template(LaunchTemplateName="node", LaunchTemplateData=template)
        for rack in "ab":
            tags = {"atoll-cluster": "shop", "atoll-dc": "eu", "atoll-rack": rack}
            self.scaling.create_auto_scaling_group(
                AutoScalingGroupName=rack,
                LaunchTemplate={"LaunchTemplateName": "node"},
                AvailabilityZones=[REGION + rack],
                MinSize=0,
                MaxSize=2,
                Tags=[{"Key": key, "Value": value} for key, value in tags.items()],
            )
            for name, transition in ("launch", "LAUNCHING"), ("end", "TERMINATING"):
                self.scaling.put_lifecycle_hook(
                    AutoScalingGroupName=rack,
                    LifecycleHookName=name,
                    LifecycleTransition=f"autoscaling:EC2_INSTANCE_{transition}",
                    HeartbeatTimeout=2 * HOUR,
                )

    def group(self, rack):
        mock_groups.settle(self.backend)
        return self.backend.autoscaling_groups[rack]

    def members(self, rack="a"):
        return {m.instance_id: m.lifecycle_state for m in self.group(rack).instance_states}

    def launch(self, rack="a"):
        self.group(rack).desired_capacity += 1
        return list(self.members(rack))[-1]

    def in_service(self, rack="a"):
        name = self.launch(rack)
        self.group(rack).instance_states[-1].lifecycle_state = "InService"
        return name

    def reclaim(self, name):
        self.scaling.terminate_instance_in_auto_scaling_group(
            InstanceId=name, ShouldDecrementDesiredCapacity=False
        )

    def advance(self, seconds):
        mock_groups.advance(self.backend, seconds)

    def run(self, *orders):
        mock_faults.calls.clear()
        asked = json.dumps({"version": 1, "cluster": "shop", "dc": "eu", "servers": orders})
        argv, out, err, code = ["servers", REGION, "7400"], io.StringIO(), io.StringIO(), 0
        with (
            patch.multiple(sys, argv=argv, stdin=io.StringIO(asked), stdout=out, stderr=err),
            patch("subprocess.run", self.cli),
        ):
            try:
                runpy.run_path(str(MODULE / "node/servers"), run_name="__main__")
            except SystemExit as stop:
                code = stop.code
        policy = (MODULE / "elastic.tf").read_text()
        assert [call for call in mock_faults.calls if f'"{call}"' not in policy] == []
        return subprocess.CompletedProcess(argv, code, out.getvalue(), err.getvalue())

    def call(self, *orders):
        done = self.run(*orders)
        assert done.returncode == 0, done.stderr
        return {server["request"]: server for server in json.loads(done.stdout)["servers"]}

    def converge(self, members, *orders):
        for _ in range(CALLS_MAX):
            self.call(*orders)
            if self.members() == members:
                break
        assert self.members() == members


def order(request, instance=None, rack="a", wanted=True):
    node = instance and f"eu-{instance}"
    return {"request": request, "rack": rack, "wanted": wanted, "node": node}


@pytest.fixture(scope="module")
def cli(mock_server):
    """A replacement for `subprocess.run` that sends `aws` commands to `resident_cli.py`."""
    python = Path(shutil.which("aws")).resolve().with_name("python")
    command = [python, Path(__file__).with_name("resident_cli.py")]
    lock = threading.Lock()
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as aws:

        def run(words, **_):
            with lock:
                print(json.dumps(words[1:]), file=aws.stdin, flush=True)
                return subprocess.CompletedProcess(words, *json.loads(aws.stdout.readline()))

        # Loads the API models, which would otherwise count against the script's deadline.
        assert run(["aws", "ec2", "describe-instances"]).returncode == 0
        yield run


@pytest.fixture
def dc(cloud, cli):
    return Datacenter(cli)


def test_a_server_joins_and_leaves_despite_throttling(dc):
    mock_faults.throttled_once.update(["SetDesiredCapacity", "DescribeInstances"])
    assert dc.call(order(1)) == {}
    (name,) = dc.members()
    assert dc.call(order(1))[1]["node"] == f"eu-{name}"
    assert not mock_faults.throttled_once
    dc.converge({name: "InService"}, order(1, name))
    dc.converge({}, order(1, wanted=False))
    assert dc.call(order(1, wanted=False)) == {}


@pytest.mark.parametrize("hours", [0, 2], ids=["terminated", "forgotten"])
def test_a_dead_instance_makes_room_for_a_successor(dc, hours):
    dead, alive = dc.in_service(), dc.in_service()
    dc.ec2.terminate_instances(InstanceIds=[dead])
    dc.advance(hours * HOUR)
    orders = order(1, dead), order(2, alive), order(3)
    dc.call(*orders)
    assert set(dc.call(*orders)) == {2, 3}
    assert dead not in dc.members()


def test_a_stopped_instance_keeps_its_disk_until_it_is_unwanted(dc):
    name = dc.in_service()
    dc.ec2.stop_instances(InstanceIds=[name])
    dc.call(order(1, name))
    assert dc.members() == {name: "InService"}
    dc.converge({}, order(1, wanted=False))


def test_a_zone_outage_affects_no_other_zone_and_loses_no_order(dc):
    unwanted, new = dc.in_service("a"), dc.launch("b")
    mock_faults.disrupted_zones.add(f"{REGION}a")
    answer = dc.call(order(1, wanted=False), order(2, rack="b"))
    assert answer[2]["node"] == f"eu-{new}"
    assert 1 in answer
    assert dc.members() == {unwanted: "InService"}


def test_an_expired_order_starts_nothing_when_capacity_returns(dc):
    name = dc.in_service()
    mock_groups.exhausted_zones.add(f"{REGION}a")
    dc.call(order(1, name), order(2))
    assert dc.group("a").desired_capacity == 2
    dc.call(order(1, name), order(2, wanted=False))
    mock_groups.exhausted_zones.clear()
    assert dc.members() == {name: "InService"}


def test_a_reclaimed_instance_drains_and_its_replacement_is_terminated(dc):
    name = dc.in_service()
    dc.reclaim(name)
    assert len(dc.members()) == 2
    dc.advance(1.5 * HOUR)
    assert dc.call(order(1, name))[1]["ending"]
    dc.advance(1.5 * HOUR)
    dc.converge({name: "Terminating:Wait"}, order(1, name))


def test_a_retained_instance_stays_until_its_node_has_left(dc):
    name = dc.in_service()
    mock_groups.exhausted_zones.add(f"{REGION}a")
    dc.reclaim(name)
    dc.advance(3 * HOUR)
    assert dc.call(order(1, name))[1]["ending"]
    assert dc.members() == {name: "Terminating:Retained"}
    dc.converge({}, order(1, wanted=False))


def test_an_abandoned_launch_is_terminated_and_gets_no_order(dc):
    abandoned = dc.launch()
    dc.advance(4.5 * HOUR)
    assert dc.members()[abandoned] == "Terminating:Retained"
    newest = list(dc.members())[-1]
    assert dc.call(order(1))[1]["node"] == f"eu-{newest}"
    dc.converge({newest: "InService"}, order(1, newest))


def test_an_outdated_caller_does_not_terminate_a_newer_server(dc):
    joined, joining = dc.in_service(), dc.launch()
    dc.call(order(2, joined), order(3))
    dc.call(order(1, wanted=False))
    assert dc.members() == {joined: "InService", joining: "Pending:Wait"}


def test_an_instance_whose_order_vanished_expires(dc):
    dc.launch()
    dc.call(order(1))
    dc.advance(1.5 * HOUR)
    dc.converge({})


def test_orders_above_the_limit_block_no_other_order(dc):
    first, second = dc.in_service(), dc.launch()
    assert set(dc.call(order(1, first), order(2), order(3))) == {1, 2}
    done = dc.run(order(1, first), order(2, second), order(3))
    assert done.returncode == 1
    assert "raise `elastic_max`" in done.stderr.splitlines()[-1]


def test_a_refused_call_does_not_lose_the_answer(dc):
    dc.launch("b")
    mock_faults.refused_actions.add("SetDesiredCapacity")
    assert set(dc.call(order(1), order(2, rack="b"), order(3, rack="c"))) == {2}


def test_an_instance_does_not_join_without_its_tag(dc):
    dc.launch()
    mock_faults.refused_actions.add("CreateTags")
    done = dc.run(order(1))
    assert json.loads(done.stdout) == {"servers": []}
    assert "CreateTags" in done.stderr


def test_lowering_the_limit_terminates_no_server(dc):
    first, second = dc.in_service(), dc.in_service()
    dc.call(order(1, first), order(2, second))
    dc.scaling.update_auto_scaling_group(AutoScalingGroupName="a", MaxSize=1)
    assert dc.members() == {first: "InService", second: "InService"}
    dc.converge({}, order(1, wanted=False), order(2, wanted=False))
