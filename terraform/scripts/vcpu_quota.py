"""Compares the instances that a plan creates with the account's vCPU quota in each region."""

import re
from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import Any

QUOTA_CODE = "L-1216C47A"  # Running On-Demand Standard (A, C, D, H, I, M, R, T, Z) instances
STANDARD_TYPE = re.compile(r"(?!dl|hpc|inf|mac|trn)[acdhimrtz]")

# Calls the AWS CLI with a region and arguments, and returns its JSON.
Aws = Callable[..., Any]


def new_instances(resources: list[dict[str, Any]]) -> dict[str, list[str]]:
    """For each region, the type of every standard instance that the plan adds."""
    found = defaultdict(list)
    for resource in resources:
        change = resource["change"]
        if resource["type"] == "aws_instance" and change["actions"] == ["create"]:
            region, name = change["after"].get("region"), change["after"].get("instance_type", "")
            if region and STANDARD_TYPE.match(name):
                found[region].append(name)
    return found


def running_instances(aws: Aws, region: str) -> list[str]:
    """The type of every instance that counts against the quota. Spot instances have their own."""
    running = "--filters=Name=instance-state-name,Values=pending,running"
    return [
        instance["InstanceType"]
        for reservation in aws(region, "ec2", "describe-instances", running)["Reservations"]
        for instance in reservation["Instances"]
        if STANDARD_TYPE.match(instance["InstanceType"])
        and instance.get("InstanceLifecycle") != "spot"
    ]


def check_quota(aws: Aws, region: str, new: list[str]) -> Iterator[str]:
    options = ["--service-code=ec2", f"--quota-code={QUOTA_CODE}"]
    quota = int(aws(region, "service-quotas", "get-service-quota", *options)["Quota"]["Value"])
    running = running_instances(aws, region)
    types = aws(region, "ec2", "describe-instance-types", "--instance-types", *{*new, *running})
    vcpus = {t["InstanceType"]: t["VCpuInfo"]["DefaultVCpus"] for t in types["InstanceTypes"]}
    needed, used = (sum(vcpus[name] for name in names) for names in (new, running))
    if needed + used > quota:
        yield (
            f"the new instances need {needed} vCPUs, but the quota is {quota}, of which {used} are "
            f"in use. Before you apply, request at least {needed + used} for the EC2 quota "
            f"{QUOTA_CODE} in Service Quotas"
        )
