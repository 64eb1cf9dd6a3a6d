"""Whole runs of `replace-nodes` and `change-nodes`, with fakes for the cluster and Terraform."""

import io
import json
import re
import runpy
import subprocess

import pytest
from fake_cluster import SCRIPTS, FakeCluster, cluster, place, processes

EU, US = "eu-a-1 eu-b-1 eu-c-1 ", "us-a-1 us-b-1 us-c-1 "
TOPOLOGY = "module.plan.terraform_data.topology"


def topology_file(names):
    template = 'name = "{dc}"\nreplication_factor = 3\n'
    template += 'id = "{node}"\ndc = "{dc}"\nrack = "{rack}"\naddress = "{address}"\n'
    return "".join(template.format(**place(name)) for name in names)


class Deployment(FakeCluster):
    """A new machine cures its node, unless `relapses` has a problem for it."""

    def __init__(self, names):
        super().__init__(names)
        self.machines = self.wanted = names.split()
        self.applies = []
        self.relapses = {}

    def terraform(self, words, **_):
        output = ""
        assert words[1] not in ("plan", "apply") or words[2] == "-input=false"
        if words[1] == "output":
            commands = {"status": "", "shell": ""}
            output = json.dumps({name: place(name) | commands for name in self.machines})
        elif words[1] == "state":
            volumes = [f'module.{n[:2]}.aws_ebs_volume.node["{n}"]' for n in self.machines]
            output = "\n".join([TOPOLOGY, "module.plan.terraform_data.founding", *volumes])
        elif words[1] == "show":
            maps = {"before": self.machines, "after": self.wanted}
            change = {when: {"input": topology_file(names)} for when, names in maps.items()}
            output = json.dumps({"resource_changes": [{"address": TOPOLOGY, "change": change}]})
        elif words[1] == "apply":
            self.applies.append(names := re.findall(r'node\["(.+?)"\]', " ".join(words)))
            self.machines = self.wanted
            for name in names:
                self.problems.pop(name, None)
                if name in self.relapses:
                    self.problems[name] = self.relapses.pop(name)
        return subprocess.CompletedProcess(words, 0, output)


@pytest.fixture
def deploy(monkeypatch):
    def start(names):
        fake = Deployment(names).install(monkeypatch)
        monkeypatch.setattr(processes, "run", fake.terraform)
        return fake

    return start


@pytest.mark.parametrize("names", ["eu-a-1 eu-a-2 eu-a-3", "eu-a-1 eu-a-2 eu-c-1 eu-c-2", EU + US])
@pytest.mark.parametrize("code", [None, "disk-full", "overloaded-cpu"])
def test_nodes_are_replaced_one_at_a_time(deploy, names, code):
    fake = deploy(names)
    fake.problems = dict.fromkeys(fake.names if code else [], code)
    assert fake.run("replace-nodes --yes") == ""
    assert fake.applies == [[name] for name in names.split()]


def test_dead_and_faulty_nodes_go_first(deploy):
    fake = deploy(EU)
    fake.problems = {"eu-b-1": "disk-full", "eu-c-1": "node-down"}
    assert "eu-c-1 (node-down)" in fake.run("replace-nodes --yes eu-a")
    assert fake.run("replace-nodes --yes") == ""
    assert fake.applies == [["eu-c-1"], ["eu-b-1"], ["eu-a-1"]]


@pytest.mark.parametrize("code", ["node-down", "filling", "clock-wrong"])
def test_a_bad_machine_stops_the_rollout_and_goes_first_in_the_next(deploy, capsys, code):
    fake = deploy(EU)
    fake.relapses["eu-b-1"] = code
    assert f"eu-b-1: {code}" in fake.run("replace-nodes --yes")
    assert "remaining nodes: eu-b-1 eu-c-1" in capsys.readouterr().err
    assert fake.run("replace-nodes --yes") == ""
    assert fake.applies[:3] == [["eu-a-1"], ["eu-b-1"], ["eu-b-1"]]


def test_each_node_needs_a_confirmation(deploy, monkeypatch):
    fake = deploy(EU)
    monkeypatch.setattr("sys.stdin", io.StringIO("yes\nno\n"))
    assert "eu-b-1 was not replaced" in fake.run("replace-nodes")
    assert len(fake.applies) == 1


def test_a_failure_during_the_confirmation_is_noticed(deploy, monkeypatch):
    fake = deploy(EU)
    monkeypatch.setattr(cluster, "confirm", lambda _: fake.problems.setdefault("eu-c-1", "filling"))
    assert "may lose LOCAL_QUORUM" in fake.run("replace-nodes eu-a-1")
    assert fake.applies == []


def test_nothing_is_replaced_if_no_node_answers(deploy):
    fake = deploy(EU)
    fake.problems = dict.fromkeys(fake.names, "node-down")
    assert "no node answers" in fake.run("replace-nodes --yes")
    assert fake.applies == []


@pytest.mark.parametrize("code", ["overloaded-disk", "disk-full", "node-down", "data-lost"])
def test_a_degraded_cluster_grows_but_shrinks_only_on_request(deploy, code):
    fake = deploy(EU)
    fake.problems["eu-a-1"] = code
    fake.wanted = (EU + "eu-a-2").split()
    assert fake.run("change-nodes --yes") == "" and "eu-a-2" in fake.names
    fake.wanted = EU.split()
    assert f"--ignore {code}" in fake.run("change-nodes --yes") and "eu-a-2" in fake.machines
    assert fake.run(f"change-nodes --yes --ignore {code}") == "" and "eu-a-2" not in fake.names


def test_a_faulty_node_can_leave_while_it_runs(deploy):
    fake = deploy(EU + "eu-a-2")
    fake.wanted = EU.split()
    fake.problems["eu-a-2"] = "node-down"
    assert "topology lost eu-a-2" in fake.run("change-nodes --yes") and fake.applies == []
    fake.problems["eu-a-2"] = "disk-full"
    assert fake.run("change-nodes --yes") == "" and fake.names == EU.split()


def test_a_zone_with_an_autoscaled_member_stays(deploy):
    fake = deploy(EU + "eu-d-1")
    fake.names.append("eu-d-i07")
    fake.wanted = EU.split()
    assert "autoscaled server eu-d-i07" in fake.run("change-nodes --yes")
    assert fake.applies == fake.commands == []


def test_a_datacenter_with_only_autoscaled_members_is_drained(deploy) -> None:
    fake = deploy(EU + US)
    fake.names = (EU + "us-a-i07").split()
    fake.wanted = EU.split()
    assert fake.run("change-nodes --yes") == ""
    assert ("topology", "remove-dc", "us") in fake.commands


def test_a_node_that_has_left_is_destroyed(deploy) -> None:
    fake = deploy(EU + "eu-a-2")
    fake.names, fake.wanted = EU.split(), EU.split()
    fake.problems = {"eu-a-2": "node-down", "eu-b-1": "node-down"}
    assert fake.run("change-nodes --yes") == "" and fake.machines == EU.split()


def test_a_minority_cannot_tell_that_a_node_has_left(deploy) -> None:
    fake = deploy("ap-a-1 " + EU + "eu-a-2")
    fake.names.remove("eu-a-2")  # it joined while ap was cut off
    fake.wanted = list(fake.names)
    fake.problems = dict.fromkeys(fake.machines[1:], "node-down")
    error = fake.run("change-nodes --yes --ignore node-down,no-voter-majority")
    assert "cannot confirm that eu-a-2 left" in error and fake.applies == []


def test_a_node_with_a_later_topology_is_not_destroyed(deploy, monkeypatch) -> None:
    fake = deploy(EU + "eu-a-2")
    later = {"epoch": 2, "nodes": fake.members()}
    fake.names, fake.wanted = EU.split(), EU.split()
    monkeypatch.setattr(
        cluster, "report", lambda _, name, words: later if name == "eu-a-2" else fake.read(words)
    )
    assert "eu-a-2 is a member in epoch 2" in fake.run("change-nodes --yes") and fake.applies == []


def test_waiting_for_data_begins_once_the_new_node_is_known(deploy) -> None:
    fake = deploy(EU)
    fake.wanted = (EU + "eu-a-2").split()
    fake.problems["eu-a-2"] = "node-down"

    def sleep(_seconds: float) -> None:
        assert ("topology", "show", "--wait") not in fake.commands
        fake.problems.clear()

    fake.sleep = sleep
    assert fake.run("change-nodes --yes") == ""
    assert fake.commands[-1] == ("topology", "show", "--wait")


def test_an_interrupted_removal_is_undone(deploy, capsys) -> None:
    fake = deploy(EU + "eu-a-2 eu-a-3")
    fake.drained = ["eu-a-2"]
    fake.names.remove("eu-a-3")
    fake.problems["eu-a-3"] = "node-down"
    fake.reasons["eu-a-3"] = "node eu-a-3 was removed from the cluster in epoch 7; to have it back"
    for _ in range(2):
        assert "eu-a-3 left the cluster earlier" in fake.run("change-nodes --yes")
    assert ("topology", "show", "--wait") not in fake.commands
    fake.problems, fake.reasons = {}, {}
    assert fake.run("change-nodes --yes") == ""
    assert "topology weigh eu-a-2 1" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("before", "after", "is_refused"),
    [(200, 150, True), (200, 200, False), (200, 300, False), (None, 10, False), (200, None, False)],
)
def test_preflight_refuses_a_smaller_disk(
    before: int | None, after: int | None, is_refused: bool
) -> None:
    check = runpy.run_path(str(SCRIPTS / "preflight"))["check_volumes"]
    change = {"before": before and {"size": before}, "after": after and {"size": after}}
    address = 'module.region["eu"].aws_ebs_volume.node["eu-a-1"]'
    volume = {"address": address, "type": "aws_ebs_volume", "change": change}
    change["actions"] = ["update" if before and after else "create" if after else "delete"]
    assert any("`disk.size` to 200" in problem for problem in check([volume])) == is_refused


@pytest.mark.parametrize(
    ("line", "wanted", "message"),
    [
        ("replace-nodes eu-d", EU + US, "there is no `eu-d`"),
        ("replace-nodes --skip ap", EU + US, "cannot skip ap"),
        ("change-nodes --skip eu,us", EU + US, "cannot skip eu, us"),
        ("change-nodes --skip us", EU + US + "us-a-2", "us-a-2 in a skipped datacenter"),
        ("change-nodes --skip us", EU + "us-a-1 us-b-1", "us-c-1 in a skipped datacenter"),
        ("change-nodes --skip us", EU, "changes every region"),
    ],
)
def test_bad_input_changes_nothing(deploy, line, wanted, message):
    fake = deploy(EU + US)
    fake.wanted = wanted.split()
    assert message in fake.run(f"{line} --yes")
    assert fake.applies == fake.commands == []
