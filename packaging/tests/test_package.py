"""The Debian package, installed with dpkg on a minimal Debian 12."""

import re

import images
import pytest
from support import DIST, PACKAGE, run

STEPS = {
    "install": f"dpkg --install /dist/{PACKAGE.name}",
    "released": "dpkg --install /images/released-context/atoll_released.deb",
    "remove": "dpkg --remove atoll",
    "purge": "dpkg --purge atoll",
    "disable": "systemctl disable atoll",
    "mask": "systemctl mask atoll",
    "backups": "systemctl enable atoll-backup",
}


@pytest.fixture
def machine(container):
    image = {"layers": [images.debian("bookworm", "systemd")], "USER": "root"}
    return container(image, mounts=[(DIST, "/dist", "ro"), (images.IMAGES, "/images", "ro")])


def perform(machine, steps):
    if "released" in steps:
        images.load("released")
    machine.run("sh", "-ec", "\n".join(STEPS[step] for step in steps.split()))


@pytest.mark.parametrize(
    ("steps", "node", "backups"),
    [
        ("install", "enabled", "disabled"),
        ("install backups remove install", "enabled", "enabled"),
        ("install disable install remove install", "disabled", "disabled"),
        ("install disable backups purge install", "enabled", "disabled"),
        ("released install remove install", "enabled", "disabled"),
        ("released disable install", "disabled", "disabled"),
        ("released mask install", "masked", "disabled"),
        ("released remove install", "enabled", "disabled"),
    ],
)
def test_units_keep_the_operators_choice(machine, steps, node, backups):
    perform(machine, steps)
    states = machine.attempt("systemctl", "is-enabled", "atoll", "atoll-backup").stdout
    assert states.split() == [node, backups]


def test_a_purge_removes_the_links_and_keeps_the_data(machine):
    perform(machine, "install backups")
    data = machine.root / "var/lib/atoll/meta.redb"
    data.write_text("data")
    perform(machine, "purge")
    assert machine.run("find", "/etc/systemd", "/var/lib/systemd", "-name", "atoll*") == ""
    assert data.read_text() == "data"


def test_the_program_and_the_unit_need_no_other_package(machine):
    perform(machine, "install")
    assert machine.run("atoll", "--version").startswith("atoll ")
    assert not (machine.root / "usr/bin/kill").exists()
    machine.run("systemd-analyze", "verify", "--man=no", "atoll.service")
    unit = (machine.root / "usr/lib/systemd/system/atoll.service").read_text()
    (reload,) = re.findall("^ExecReload=(.*)", unit, re.MULTILINE)
    script = f"trap 'echo reloaded' HUP; export MAINPID=$$; {reload}"
    assert machine.run("sh", "-c", script) == "reloaded"


def test_the_node_can_record_its_cluster_outside_the_data_volume(machine):
    perform(machine, "install")
    unit = (machine.root / "usr/lib/systemd/system/atoll.service").read_text()
    assert re.search("^ExecStart=.* --record-cluster formed$", unit, re.MULTILINE)
    (state,) = re.findall("^ReadWritePaths=-(.*)", unit, re.MULTILINE)
    assert machine.run("stat", "--format=%n %U", state) == "/etc/atoll/state atoll"


def test_the_maintainer_has_a_mail_address():
    assert re.fullmatch(r"[^<>]+ <\S+@\S+>", run("dpkg-deb", "--field", PACKAGE, "Maintainer"))
