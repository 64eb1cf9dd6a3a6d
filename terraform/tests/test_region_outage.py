"""The scripts and the real modules while one region's API fails. No machine boots."""

from pathlib import Path

import boto3
import mock_faults
import pytest
from deployment import Deployment, resident_provider
from fake_cluster import FakeCluster
from moto.moto_server.werkzeug_app import DomainDispatcherApplication

DOWN = "ap-southeast-1"
REPLACE = "replace-nodes --yes --accept-outage default --ignore no-voter-majority --skip ap eu-a-1"


@pytest.fixture
def deployment(cloud, tmp_path):
    with resident_provider():
        yield Deployment(tmp_path, "three-regions")


def configure(deployment, nodes_in_eu):
    regions = {
        "ap": {"region": DOWN, "cidr": "10.3.0.0/16", "zones": {"a": 1}},
        "eu": {"region": "eu-west-1", "cidr": "10.1.0.0/16", "zones": {"a": nodes_in_eu}},
    }
    deployment.configure(plan={"regions": regions}, region={"elastic_max": 1})


def fail_region(monkeypatch):
    """Refuses all requests that are signed for the region, and collects them."""
    requests, serve = [], DomainDispatcherApplication.__call__

    def dispatch(application, request, respond):
        if f"/{DOWN}/" not in request.get("HTTP_AUTHORIZATION", ""):
            return serve(application, request, respond)
        requests.append(request["HTTP_AUTHORIZATION"])
        respond("403 Forbidden", [])
        return []

    monkeypatch.setattr(DomainDispatcherApplication, "__call__", dispatch)
    return requests


def test_the_other_region_can_be_changed(deployment, monkeypatch):
    monkeypatch.chdir(deployment.root)
    configure(deployment, 1)
    deployment.apply()
    fake = FakeCluster("ap-a-1 eu-a-1", factor=1).install(monkeypatch)
    assert fake.run("fill-secrets") == ""
    first = deployment.nodes()

    with monkeypatch.context() as outage:
        requests = fail_region(outage)
        fake.problems["ap-a-1"] = "node-down"
        assert "failed" in fake.run("fill-secrets") and requests
        requests.clear()

        # The first run terminates the machine, and gets no new one.
        mock_faults.refused_actions.add("RunInstances")
        assert "`terraform apply` failed" in fake.run(REPLACE)
        assert 'aws_instance.node["eu-a-1"]' not in deployment.terraform("state", "list")
        mock_faults.refused_actions.clear()
        assert fake.run(REPLACE) == ""
        assert deployment.nodes()["eu-a-1"]["instance"] != first["eu-a-1"]["instance"]

        configure(deployment, 2)
        assert fake.run("change-nodes --yes --skip ap") == ""
        assert "eu-a-2" in fake.names and requests == []

    secret = deployment.nodes()["eu-a-2"]["secret"]
    assert boto3.client("secretsmanager").get_secret_value(SecretId=secret)["SecretBinary"]
    assert Path("certs/signer-ap.crt").read_text() in Path("certs/node-ca.crt").read_text()
    assert deployment.nodes()["ap-a-1"] == first["ap-a-1"]
    assert not deployment.apply().harmed()
