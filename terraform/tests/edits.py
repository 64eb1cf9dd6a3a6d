"""A row for every variable of the modules, and for every member of an object variable.

`test_edits.py` fails if a row is missing, and `test_changes.py` plans them all.
"""

import copy
from dataclasses import dataclass

# The datacenter that stands for the elements of `regions`.
DC = "eu"
# Outputs of other modules, which change with the rows of `plan`.
WIRING = ("region.plan", "peering.requester", "peering.accepter")

# What the error of a refused plan must say.
PERMANENT = "create a second cluster"
MOVE = "To move a datacenter"
DRAIN = "Run `scripts/change-nodes`"
SCALE_IN = "terminate-instance-in-auto-scaling-group"
REQUIRED = "required"


@dataclass
class Refused:
    value: object
    advice: str


@dataclass
class Row:
    """Other values of a variable, given `DEPLOYED`. None removes it."""

    raised: object
    lowered: object
    removed: Refused | None = None


def fixed(raised, lowered, advice, if_removed=REQUIRED):
    return Row(Refused(raised, advice), Refused(lowered, advice), Refused(None, if_removed))


EU = {"region": "eu-west-1", "cidr": "10.1.0.0/17", "zones": {"a": 3}, "replication_factor": 2}
US = {"region": "us-east-1", "cidr": "10.2.0.0/16", "zones": {"a": 1}}
AP = {"region": "ap-southeast-1", "cidr": "10.3.0.0/16", "zones": {"a": 1}}
ONE, TWO, THREE = ([f"10.20.{n}.0/24" for n in range(count)] for count in (1, 2, 3))

# No value is the default, so that removing it is a change. Switches that are on here are raised
# by the apply that leads from the defaults to these values.
DEPLOYED = {
    "plan": {
        "cluster": "shop",
        "partitions": 64,
        "port": 7500,
        "regions": {DC: EU, "us": US},
    },
    "region": {
        "datacenter": DC,
        "package": "${path.cwd}/2.deb",
        "image": "ami-1234567890abcdef0",
        "architecture": "arm64",
        "instance_type": "m6g.xlarge",
        "disk": {"size": 200, "iops": 6000, "throughput": 250},
        "elastic_max": 2,
        "operator_key": "ssh-ed25519 BBBB bob",
        "alarm_email": "ops@example.com",
        "allow_destroy": True,
        "client_cidrs": TWO,
        "monitoring_cidrs": TWO,
        "collector": {"cidrs": TWO, "port": 4317},
        "load_balancer": {"port": 8443, "names": ["a.example.com"], "health_path": "/readyz"},
        "redis": True,
        "memcached": {"database": 2, "cidrs": TWO, "client": "cache", "plaintext": True},
        "settings": {"repair": {"cycle": "2h"}},
        "environment": {"A": "1"},
        "secret_files": ["a"],
    },
    "backups": {"bucket": "shop-backups", "datacenters": {DC: "eu-west-1"}, "noncurrent_days": 20},
}

ROWS = {
    "plan.cluster": fixed("store", "mall", PERMANENT),
    "plan.partitions": fixed(128, 32, PERMANENT, PERMANENT),
    "plan.port": fixed(7600, 7300, PERMANENT, PERMANENT),
    "plan.regions": Row(
        DEPLOYED["plan"]["regions"] | {"ap": AP},
        Refused({"us": US}, DRAIN),
        Refused(None, REQUIRED),
    ),
    "plan.regions.eu.region": fixed("eu-west-2", "eu-central-1", MOVE),
    # Both keep the addresses in zone a, and so the topology file.
    "plan.regions.eu.cidr": fixed("10.1.0.0/16", "10.1.0.0/18", MOVE),
    "plan.regions.eu.zones": Row(
        {"a": 4, "b": 1}, Refused({"a": 2}, DRAIN), Refused(None, REQUIRED)
    ),
    "plan.regions.eu.replication_factor": Row(3, 1),
    "region.datacenter": Row(
        Refused("us", MOVE), Refused("", "name of a datacenter"), Refused(None, REQUIRED)
    ),
    "region.package": Row("${path.cwd}/3.deb", "${path.cwd}/1.deb", Refused(None, REQUIRED)),
    "region.image": Row("ami-fffffffffffffffff", "ami-0000000000000a064"),
    "region.architecture": Row("arm64", "amd64"),
    "region.instance_type": Row("m6g.2xlarge", "m6g.large"),
    "region.disk": Row({"size": 500, "iops": 9000, "throughput": 500}, {"size": 10}),
    "region.disk.size": Row(300, 150),  # an update, which AWS refuses if it shrinks the volume
    "region.disk.iops": Row(7000, 4000),
    "region.disk.throughput": Row(300, 200),
    "region.elastic_max": Row(3, 1, Refused(None, SCALE_IN)),
    "region.operator_key": Row("ssh-ed25519 BBBB bob\nssh-ed25519 CCCC carol", ""),
    "region.alarm_email": Row("pager@example.com", ""),
    "region.allow_destroy": Row(True, False),
    "region.client_cidrs": Row(THREE, ONE),
    "region.monitoring_cidrs": Row(THREE, ONE),
    "region.collector": Row({"cidrs": ["0.0.0.0/0"]}, {"cidrs": []}),
    "region.collector.cidrs": Row(THREE, ONE, Refused(None, REQUIRED)),
    "region.collector.port": Row(4319, 443),
    "region.load_balancer": Row({"port": 10443, "names": ["c.example.com"]}, {}),
    "region.load_balancer.port": Row(9443, 80),
    "region.load_balancer.names": Row(["a.example.com", "b.example.com"], []),
    "region.load_balancer.health_path": Row("/trafficz", "/readyz"),
    "region.redis": Row(True, False),
    "region.memcached": Row({"database": 9, "cidrs": THREE}, {}),
    "region.memcached.database": Row(3, 1),
    "region.memcached.cidrs": Row(THREE, ONE),
    "region.memcached.client": Row("sessions", "app"),
    "region.memcached.plaintext": Row(True, False),
    "region.settings": Row({"repair": {"cycle": "4h"}, "gateway": {"http": "0.0.0.0:8000"}}, {}),
    "region.environment": Row({"A": "2", "B": "1"}, {}),
    "region.secret_files": Row(["a", "b"], []),
    "backups.bucket": fixed("store-backups", "mall-backups", "cannot be destroyed"),
    "backups.datacenters": Row({DC: "eu-west-1", "us": "us-east-1"}, {"us": "us-east-1"}),
    "backups.noncurrent_days": Row(60, 1),
}


def edited(values):
    """`DEPLOYED`, with these values by path."""
    modules = copy.deepcopy(DEPLOYED)
    for path, value in values.items():
        *parents, name = path.split(".")
        parent = modules
        for key in parents:
            parent = parent[key]
        if value is None and len(parents) > 1:
            del parent[name]
        else:
            parent[name] = value
    return modules


def cases(*modules):
    """The plans to make, by name: the edited values, and the advice if the plan must be refused.

    A plan takes seconds, so accepted edits share one: in each direction, one for variables and one
    for members. A refusal would hide the other edits, and gets its own.
    """
    found = {}
    for path, row in ROWS.items():
        if path.split(".")[0] not in modules:
            continue
        for direction, value in vars(row).items():
            if isinstance(value, Refused):
                found[f"{path}-{direction}"] = ({path: value.value}, value.advice)
            else:
                level = "variables" if path.count(".") == 1 else "members"
                found.setdefault(f"{level}-{direction}", ({}, None))[0][path] = value
    return found
