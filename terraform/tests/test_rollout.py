"""The rules by which `replace-nodes` stops a node."""

import itertools
import re

import pytest
from fake_cluster import SCRIPTS, FakeCluster
from health import DISABLED_BY, READ, VOTE, WRITE, Status
from quorums import Replicas, all_quorums, majority
from rollout import Rules

EU, US, AP = (f"{dc}-a-1 {dc}-b-1 {dc}-c-1 " for dc in ("eu", "us", "ap"))


def objections(fake, pending="eu-a-1", **exceptions):
    quorums = list(all_quorums(fake.members(), fake.keyspaces))
    status = Status("eu-a-1", fake.status())
    return "\n".join(Rules(**exceptions).check_stop(pending.split(), status, quorums))


@pytest.mark.parametrize("factors", list(itertools.product((1, 2, 3, 4), (1, 2))))
def test_counting_agrees_with_trying_every_placement(factors):
    fake = FakeCluster(EU + "eu-a-2 " + US)
    sites = list(zip((fake.names[:4], fake.names[4:]), factors, strict=True))
    quorum = majority("QUORUM", "default", [Replicas(frozenset(n), count) for n, count in sites])
    placements = list(itertools.product(*itertools.starmap(itertools.combinations, sites)))
    for pattern in itertools.product((False, True), repeat=len(fake.names)):
        fake.problems = dict.fromkeys(itertools.compress(fake.names, pattern), "node-down")
        working = [{*eu, *us}.difference(fake.problems) for eu, us in placements]
        is_needed = any("eu-a-1" in each and len(each) == quorum.needed for each in working)
        assert quorum.depends_on("eu-a-1", Status("eu-a-1", fake.status())) == is_needed


@pytest.mark.parametrize(
    ("codes", "lost"),
    [
        ("- - -", None),
        ("- node-down -", "LOCAL_QUORUM"),
        ("- node-silent -", "LOCAL_QUORUM"),
        ("- disk-full -", "LOCAL_QUORUM"),
        ("- filling -", "LOCAL_QUORUM"),
        ("- cannot-vote -", "the majority of the voters"),
        ("- node-down node-down", "the last replica"),
        ("node-down node-down -", None),
        ("disk-stalled node-down -", None),
        ("node-silent node-down -", "LOCAL_QUORUM"),
        ("disk-full node-down -", "LOCAL_QUORUM"),
        ("disk-full disk-full disk-full", None),
        ("overloaded-cpu overloaded-disk certificate-ended", None),
    ],
)
def test_stopping_the_first_of_three_replicas(codes, lost):
    fake = FakeCluster(EU)
    fake.problems = {n: c for n, c in zip(fake.names, codes.split(), strict=True) if c != "-"}
    for ignored in [], codes.split():
        found = objections(fake, ignored_codes=ignored)
        assert f"may lose {lost}" in found if lost else not found


def test_an_outage_is_accepted_for_one_keyspace_only():
    fake = FakeCluster(EU)
    fake.keyspaces.append({"name": "cache", "conflict": "lww", "replication_factor": {"eu": 2}})
    assert "--accept-outage cache" in objections(fake)
    assert not objections(fake, accepted_outages=["cache"])
    fake.problems["eu-b-1"] = "disk-full"
    assert "keyspace default" in objections(fake, accepted_outages=["cache"])


def test_a_pending_replication_factor_counts():
    fake = FakeCluster(EU)
    fake.keyspaces[0]["next_replication_factor"] = {"eu": 1}
    assert "LOCAL_QUORUM" in objections(fake)


def test_a_rollout_that_cannot_finish_does_not_begin():
    fake = FakeCluster(EU + "us-a-1")
    assert not objections(fake, EU)
    assert "stopping us-a-1" in objections(fake, EU + "us-a-1")


def test_a_dead_region_leaves_less_room_for_global_quorums():
    fake = FakeCluster(EU + US + AP)
    factors = {"eu": 1, "us": 1, "ap": 1}
    fake.keyspaces.append({"name": "locks", "conflict": "serial", "replication_factor": factors})
    fake.voters = ["eu-b-1", "us-a-1", "ap-a-1"]
    assert not objections(fake, EU)
    fake.problems = dict.fromkeys(AP.split(), "node-down") | {"ap": "dc-down"}
    assert "QUORUM of keyspace locks" in objections(fake, skipped_datacenters=["ap"])
    fake.keyspaces.pop()
    assert not objections(fake)
    assert "voters" in objections(fake, "eu-b-1")
    assert not objections(fake, "eu-b-1", ignored_codes=["no-voter-majority"])


@pytest.mark.parametrize("code", ["link-down", "data-lost", "of-a-later-release"])
def test_other_problems_block_until_they_are_ignored(code):
    fake = FakeCluster(EU)
    fake.problems["eu-b-1"] = code
    assert f"--ignore {code}" in objections(fake)
    assert not objections(fake, ignored_codes=[code])


@pytest.mark.parametrize(
    ("others", "blockers"),
    [
        ([], []),
        (["node us-2 of us is down, silent for 4m12s: timed out"], []),
        (["9 of 64 partitions have no LOCAL_QUORUM in us for keyspaces with rf 1"], []),
        (["no link between eu-1 and eu-2", "anything else"], ["link-down", "unknown"]),
    ],
)
def test_a_release_without_problem_codes(others, blockers):
    document = {
        "cluster": "shop",
        "nodes": [],
        "conditions": [{"node": "eu-1", "code": "certificate-ended", "detail": "it has expired"}],
        "problems": ["eu-1: certificate-ended for 5s: it has expired", *others],
    }
    assert [each.code for each in Status("eu-1", document).blockers([])] == blockers


def test_the_conditions_are_those_of_the_manual():
    manual = (SCRIPTS.parents[1] / "docs/reference/status.md").read_text()
    rows = re.findall(r"\| (`.+`) \| (yes|no) \| (yes|no) \| \w+ \| (yes|no) \|\n", manual)
    assert DISABLED_BY == {
        code.strip("`"): set(itertools.compress((READ, WRITE, VOTE), (c == "no" for c in cells)))
        for codes, *cells in rows
        for code in codes.split(", ")
    }
