"""`scripts/preflight` warns about the vCPU quota, and never fails because of it."""

import json
from pathlib import Path
from typing import Any

import debs
import pytest
from desk import TERRAFORM, WAIT_SECONDS_MAX, Desk

VCPUS = {"m6i.large": 2, "t3.xlarge": 4}
NVME = {"ProcessorInfo": {"SupportedArchitectures": ["x86_64"]}, "EbsInfo": {}}
AWS = f"""
import json
answers = json.loads(Path("answers").read_text())
if words == ["--version"]:
    print("aws-cli/2.12")
elif words[1] == "describe-instance-types":
    vcpus = {{name: {{"DefaultVCpus": count}} for name, count in {VCPUS!r}.items() if name in words}}
    types = [{{"InstanceType": name, "VCpuInfo": vcpus[name], **{NVME!r}}} for name in vcpus]
    print(json.dumps({{"InstanceTypes": types}}))
elif answers[words[1]] is None:
    sys.exit("AccessDeniedException")
else:
    print(json.dumps(answers[words[1]]))
"""
CREATE, KEEP, REPLACE = ["create"], ["no-op"], ["delete", "create"]


def warnings(
    desk: Desk, quota: float | None, actions: list[list[str]], running: list[dict[str, str]]
) -> str:
    machine = {"region": "eu-west-1", "instance_type": "m6i.large"}
    region: dict[str, Any] = {
        **machine,
        "datacenter": "eu",
        "zones": [],
        "package": str(debs.build(Path.cwd(), "amd64")),
        "architecture": "amd64",
        "image": None,
        "settings": "",
        "shared_files": [],
    }
    resources = [
        {"address": address, "type": address.split(".")[0], "change": change}
        for address, change in [
            ("terraform_data.preflight", {"actions": CREATE, "after": {"input": region}}),
            *(("aws_instance.node", {"actions": each, "after": machine}) for each in actions),
        ]
    ]
    outputs = TERRAFORM | {"show": json.dumps({"resource_changes": resources})}
    desk.install("terraform", f"print({outputs!r}.get(words[0]))")
    desk.install("aws", AWS)
    for tool in "ssh", "atoll":
        desk.install(tool, "print('OpenSSH_9.2 atoll 0.1')")
    answers = {
        "get-service-quota": None if quota is None else {"Quota": {"Value": quota}},
        "describe-instances": {"Reservations": [{"Instances": running}]},
        "describe-instance-type-offerings": {"InstanceTypeOfferings": []},
    }
    Path("answers").write_text(json.dumps(answers))
    job = desk.start("preflight")
    output, errors = job.communicate(timeout=WAIT_SECONDS_MAX)
    assert (job.returncode, output) == (0, b"preflight: OK\n"), errors
    return errors.decode()


def test_the_example_exceeds_the_default_quota(desk: Desk) -> None:
    warning = warnings(desk, 5.0, [CREATE] * 3, [])
    assert "warning: eu-west-1: the new instances need 6 vCPUs, but the quota is 5" in warning


def test_running_instances_count(desk: Desk) -> None:
    assert "at least 10" in warnings(desk, 8.0, [CREATE] * 3, [{"InstanceType": "t3.xlarge"}])


def test_instances_with_other_quotas_do_not_count(desk: Desk) -> None:
    spot = {"InstanceType": "t3.xlarge", "InstanceLifecycle": "spot"}
    others = [{"InstanceType": name} for name in ("g5.xlarge", "inf2.xlarge")]
    assert warnings(desk, 6.0, [CREATE] * 3, [spot, *others]) == ""


@pytest.mark.parametrize("quota", [None, 0.0])
def test_a_plan_that_adds_no_instance_needs_no_quota(desk: Desk, quota: float | None) -> None:
    assert warnings(desk, quota, [KEEP, REPLACE], []) == ""


def test_an_unreadable_quota_is_only_a_warning(desk: Desk) -> None:
    warning = warnings(desk, None, [CREATE], [])
    assert "cannot read the vCPU quota L-1216C47A" in warning and "AccessDenied" in warning
