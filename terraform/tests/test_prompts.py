"""No script waits for the answer to a prompt that it has captured. Uses the real Terraform."""

import json
import subprocess
from pathlib import Path

import pytest
from desk import NODES, WAIT_SECONDS_MAX, Desk

CONFIGURATION = {
    "variable": {"package": {}},
    "resource": {"terraform_data": {"founding": {}, "topology": {"input": "${var.package}"}}},
    "output": {
        "nodes": {"value": {n: node | {"region": "r", "secret": "s"} for n, node in NODES.items()}},
        "topology": {"value": 'cluster = "shop"'},
    },
}


@pytest.fixture(autouse=True)
def applied(desk: Desk) -> None:
    Path("bin/terraform").unlink()
    Path("main.tf.json").write_text(json.dumps(CONFIGURATION))
    subprocess.run(["terraform", "apply", "-auto-approve", "-var=package=a.deb"], check=True)


def error_of(desk: Desk, script: str) -> str:
    job = desk.start(script)
    assert job.wait(WAIT_SECONDS_MAX) == 1 and job.stderr
    return job.stderr.read().decode()


def test_change_nodes_names_a_missing_variable(desk: Desk) -> None:
    error = error_of(desk, "change-nodes")
    assert '"package" is not set' in error and "cluster.auto.tfvars" in error


def test_preflight_names_a_missing_variable(desk: Desk) -> None:
    for tool in "aws", "ssh", "atoll":
        desk.install(tool, "print('aws-cli/2.12 OpenSSH_9.2 atoll 0.1')")
    assert '"package" is not set' in error_of(desk, "preflight")


def test_the_aws_cli_cannot_prompt(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AWS_CLI_AUTO_PROMPT", "on")
    desk.install("aws", "sys.exit(repr([sys.stdin.read(), os.environ['AWS_CLI_AUTO_PROMPT']]))")
    assert "['', 'off']" in error_of(desk, "fill-secrets")
