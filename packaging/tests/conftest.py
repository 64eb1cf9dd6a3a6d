"""Fixtures of the packaging tests."""

import signal

import images
import pytest
from containers import Container
from control_plane import ControlPlane
from kubelet import Kubelet
from network import Network
from release import ZONES, Release


def pytest_configure(config):
    config.addinivalue_line("filterwarnings", "error::pytest.PytestUnhandledThreadExceptionWarning")


@pytest.fixture(scope="session")
def network():
    return Network()


@pytest.fixture
def container(network):
    """Creates containers, and kills them after the test."""
    created = []

    def create(image=None, **options):
        created.append(Container(image or images.load("current"), network, **options))
        return created[-1]

    yield create
    for each in created:
        each.send(signal.SIGKILL)


@pytest.fixture(scope="session")
def api(network):
    """A control plane with three hosts per zone, and free volumes."""
    plane = ControlPlane()
    try:
        plane.start()
        for host, zone in ((f"{zone}.{n}", zone) for zone in ZONES for n in range(3)):
            labels = {"topology.kubernetes.io/zone": zone, "kubernetes.io/hostname": host}
            status = {"capacity": {"cpu": "64", "memory": "256Gi", "pods": "100"}}
            body = {"metadata": {"name": host, "labels": labels}, "status": status}
            plane.call("POST", "/api/v1/nodes", body)
        for n in range(40):
            spec = {"capacity": {"storage": "20Gi"}, "accessModes": ["ReadWriteOnce"]}
            spec["csi"] = {"driver": "test", "volumeHandle": str(n)}
            body = {"metadata": {"name": f"disk-{n}"}, "spec": spec}
            plane.call("POST", "/api/v1/persistentvolumes", body)
        yield plane
    finally:
        plane.stop()


@pytest.fixture
def release(api, network):
    kubelet = Kubelet(api, api.create_namespace(), images.load("current"), network)
    prepared = Release(kubelet)
    kubelet.start()
    yield prepared
    for pod in kubelet.pods:
        if pod.container:
            print(f"--- {pod.name} at {pod.address}\n{pod.container.log()[-2000:]}")
    kubelet.stop()
    prepared.shell("kubectl delete statefulsets,deployments,jobs --all --wait=false")
