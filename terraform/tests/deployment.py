"""A copy of an example in the mock cloud, and the plans that Terraform makes for it."""

import json
import os
import subprocess
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import boto3
import pytest

TESTS = Path(__file__).parent
# The actions that leave a node running, with its data. An update can restart an instance.
HARMLESS = {
    "aws_ebs_volume": {"create", "update"},
    "aws_autoscaling_group": {"create", "update"},
    "aws_secretsmanager_secret.node": {"create", "update"},
    "aws_s3_bucket": {"create", "update"},
    "aws_kms_key": {"create", "update"},
    "aws_instance": {"create"},
    "aws_network_interface": {"create"},
    "aws_volume_attachment": {"create"},
    "aws_subnet": {"create"},
    "aws_vpc": {"create"},
}


@contextmanager
def resident_provider():
    """Serves all commands from one provider process, instead of several for each plan.

    It has its own working directory, so give it absolute paths.
    """
    (program,) = Path(os.environ["ATOLL_AWS_PROVIDER"]).glob("terraform-provider-aws*")
    quiet = {f"TF_LOG_{part}": "off" for part in ("SDK", "PROVIDER_AWS", "AWS_BASE")}
    with (
        subprocess.Popen(
            [program, "-debug"],
            env=os.environ | quiet,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            text=True,
        ) as provider,
        pytest.MonkeyPatch.context() as patch,
    ):
        try:
            line = next(line for line in provider.stdout if "TF_REATTACH_PROVIDERS=" in line)
            patch.setenv("TF_REATTACH_PROVIDERS", line.split("'")[1])
            patch.setenv("GOGC", "400")  # each command decodes the provider's large schema
            yield
        finally:
            provider.kill()


@dataclass
class Plan:
    changes: list[dict]
    errors: str

    def actions(self):
        """The type and action of each change."""
        assert not self.errors, self.errors
        return {(c["resource"]["resource_type"], c["action"]) for c in self.changes}

    def harmed(self):
        """The resources that hold or serve data, and that the plan destroys or interrupts."""
        assert not self.errors, self.errors
        found = set()
        for change in self.changes:
            resource = change["resource"]
            kind, name = resource["resource_type"], resource["resource_name"]
            allowed = HARMLESS.get(kind) or HARMLESS.get(f"{kind}.{name}")
            if allowed and change["action"] not in allowed:
                found.add(resource["resource"])
        return found


class Deployment:
    def __init__(self, folder, example, release=None):
        self.folder = folder
        self.root = folder / "copy/examples" / example
        self.install(release)

    def install(self, release=None):
        """Installs the modules of a commit, or of the working tree. The state is kept."""
        source = TESTS.parent
        if release:
            words = ["git", "archive", release, "terraform"]
            archive = subprocess.check_output(words, cwd=source.parent)
            subprocess.run(["tar", "-x", "-C", self.folder], input=archive, check=True)
            source = self.folder / "terraform"
        subprocess.run([TESTS / "stage", source, self.folder / "copy"], check=True)
        variables = {
            "package": str(self.folder / "copy/modules/region/tests/package.deb"),
            "operator_key": "ssh-ed25519 AAAA alice",
            "bucket": "shop-backups",
        }
        (self.root / "terraform.tfvars.json").write_text(json.dumps(variables))
        self.terraform("get")

    def configure(self, **modules):
        """Overrides the arguments of modules. None gives an argument its default."""
        (self.root / "override.tf.json").write_text(json.dumps({"module": modules}))

    def attempt(self, *words):
        return subprocess.run(
            ["terraform", *words], cwd=self.root, capture_output=True, text=True, check=False
        )

    def terraform(self, *words):
        done = self.attempt(*words)
        assert done.returncode == 0, done.stdout[-6000:] + done.stderr
        return done.stdout

    def planned(self, *words):
        done = self.attempt(*words, "-json", "-parallelism=30")
        events = [json.loads(line) for line in done.stdout.splitlines()]
        errors = [e["diagnostic"] for e in events if e["@level"] == "error" and "diagnostic" in e]
        assert bool(errors) == (done.returncode != 0), done.stdout[-6000:] + done.stderr
        changes = [e["change"] for e in events if e["type"] == "planned_change"]
        return Plan(
            [change for change in changes if change["action"] not in ("noop", "read")],
            "\n".join(f"{error['summary']}: {error['detail']}" for error in errors),
        )

    def plan(self, *options):
        return self.planned("plan", "-refresh=false", *options)

    def apply(self, *options):
        plan = self.planned("apply", "-auto-approve", *options)
        assert not plan.errors, plan.errors
        return plan

    def nodes(self):
        return json.loads(self.terraform("output", "-json", "nodes"))


def start_server(group):
    """Brings the first server of a group into service, and returns its ID."""
    api = boto3.client("autoscaling")
    api.set_desired_capacity(AutoScalingGroupName=group, DesiredCapacity=1)
    (found,) = api.describe_auto_scaling_groups(AutoScalingGroupNames=[group])["AutoScalingGroups"]
    server = found["Instances"][0]["InstanceId"]
    complete_hook(group, server, "launch")
    return server


def complete_hook(group, server, hook):
    boto3.client("autoscaling").complete_lifecycle_action(
        AutoScalingGroupName=group,
        InstanceId=server,
        LifecycleHookName=hook,
        LifecycleActionResult="CONTINUE",
    )
