"""`scripts/preflight`, and the AWS CLI check of the scripts that open tunnels."""

import json
import os
import subprocess
from pathlib import Path

import boto3
import debs
import pytest
from deployment import Deployment, resident_provider
from moto.servicequotas.models import ServiceQuotasBackend

SCRIPTS = Path(__file__).parents[1] / "scripts"


@pytest.fixture(autouse=True)
def workspace(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    install("ssh", "OpenSSH_9.2p1")


def install(tool, version):
    Path(tool).write_text(f"#!/bin/sh\necho '{version}'\n")
    Path(tool).chmod(0o755)


def script(name, *options):
    return subprocess.run([SCRIPTS / name, *options], capture_output=True, text=True, check=False)


def preflight(package, *options, **arguments):
    """Checks a configuration without a provider. `cloud` checks one with the real modules."""
    region = {
        "datacenter": "eu",
        "region": "eu-west-1",
        "zones": ["eu-west-1a"],
        "package": str(package),
        "architecture": "amd64",
        "instance_type": "m6i.large",
        "image": None,
        "settings": "",
        "shared_files": [],
        **arguments,
    }
    resources = {"terraform_data": {"preflight": {"input": region}}}
    Path("main.tf.json").write_text(json.dumps({"resource": resources}))
    return script("preflight", *options)


def assert_refused(done, *messages):
    assert done.returncode == 1
    for message in messages:
        assert message in done.stderr


def test_all_mismatches_are_named_together(cloud, tmp_path):
    done = preflight(
        debs.build(tmp_path, "arm64", "2.39", "xz"),
        instance_type="m6g.large",
        image="ami-1234567890abcdef0",
        settings="[storage]\ncache = 1",
    )
    assert_refused(
        done,
        "is built for arm64, but `architecture` is amd64",
        "needs glibc 2.39, but the image has 2.36",
        "m6g.large cannot run amd64",
        "is not an amd64 image",
        "correct `settings`",
    )


def test_a_newer_glibc_requires_a_custom_image(cloud, tmp_path):
    package = debs.build(tmp_path, "amd64", "2.39", "zstd")
    assert_refused(preflight(package, "--glibc=2.41"), "needs glibc 2.39")
    done = preflight(package, "--glibc=2.41", image="ami-0000000000000a064")
    assert done.returncode == 0, done.stderr


def test_a_truncated_package_and_an_instance_without_nvme(cloud, tmp_path):
    package = debs.build(tmp_path)
    os.truncate(package, 150)
    done = preflight(package, instance_type="m4.large")
    assert_refused(done, f"cannot read {package}", "has no NVMe")


def test_a_missing_zone_is_named(cloud, tmp_path):
    zones = ["ap-northeast-1a", "ap-northeast-1b"]
    done = preflight(debs.build(tmp_path), region="ap-northeast-1", zones=zones)
    assert_refused(done, "zone ap-northeast-1b does not exist", "ap-northeast-1c")
    assert "zone ap-northeast-1a" not in done.stderr


def test_the_example_is_compared_with_the_quota(
    cloud: None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    package = debs.build(tmp_path, "amd64")
    monkeypatch.chdir(Deployment(tmp_path, "one-region").root)
    monkeypatch.setattr(ServiceQuotasBackend, "get_service_quota", lambda *_, **__: {"Value": 5.0})
    boto3.client("ec2").run_instances(
        ImageId="ami-0000000000000a064", InstanceType="m6i.xlarge", MinCount=1, MaxCount=1
    )
    with resident_provider():
        done = script("preflight", f"-var=package={package}")
    assert done.returncode == 0, done.stderr
    assert "need 6 vCPUs, but the quota is 5, of which 4 are in use" in done.stderr


@pytest.mark.parametrize(
    ("tool", "version", "message"),
    [
        ("aws", "aws-cli/2.9.19 Python/3.11.2", "`aws` is version 2.9.19: install version 2.12"),
        ("aws", "aws-cli/1.45.0 Python/3.11.2", "`aws` is version 1.45.0: install version 2.12"),
        ("terraform", "Terraform v1.5.7", "`terraform` is version 1.5.7: install version 1.7"),
        ("ssh", "usage", "instead of a version"),
    ],
)
def test_an_unsuitable_tool_is_named(tool, version, message):
    install(tool, version)
    assert_refused(script("preflight"), message)


def test_replace_nodes_names_an_aws_cli_without_tunnels():
    nodes = {"eu-a-1": {"dc": "eu", "rack": "a", "status": "false open-tunnel"}}
    Path("main.tf.json").write_text(json.dumps({"output": {"nodes": {"value": nodes}}}))
    subprocess.run(["terraform", "apply", "-auto-approve"], check=True)
    install("aws", "aws-cli/2.9.19")
    assert_refused(script("replace-nodes", "--yes"), "install version 2.12")
