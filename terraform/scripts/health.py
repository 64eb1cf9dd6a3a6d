"""Interprets the JSON of `atoll status`: which problems hold up a change. Performs no I/O.

The machines may run any earlier release, so this does not rely on `atoll status --check --ignore`.
"""

import re
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Any

Json = dict[str, Any]

READ, WRITE, VOTE = "read", "write", "vote"
ABILITIES = frozenset({READ, WRITE, VOTE})
# What a running node cannot do under each condition: the table in docs/reference/status.md.
DISABLED_BY = {
    "filling": {READ, VOTE},
    "disk-full": {WRITE},
    "cannot-vote": {VOTE},
    "files-damaged": {READ},
    "reads-fail": {READ},
    "writes-fail": {WRITE},
    "disk-stalled": {READ, WRITE, VOTE},
    "removed": {READ, WRITE, VOTE},
}
# These say that replicas are missing. `quorums.py` decides whether enough remain.
MISSING_REPLICAS = {
    *DISABLED_BY,
    "node-down",
    "node-silent",
    "dc-down",
    "no-quorum",
    "no-serial-quorum",
    "no-voter-majority",
    "keyspace-unavailable",
}
# These cost no replica, and new machines may be their remedy. An expired node or CA certificate
# also shows as a node that is down.
TOLERATED = {
    "certificate-ended",
    "overloaded-cpu",
    "overloaded-disk",
    "overloaded-link",
    "overloaded-replicas",
    "replication-lag",
    "scaling-fails",
}
# Early releases report these problems only as text.
CODES_BY_TEXT = {
    r"^node (\S+) of \S+ is down": "node-down",
    r"()LOCAL_QUORUM": "no-quorum",
    r"()(?:^no link between|links are cut)": "link-down",
}


@dataclass(frozen=True)
class Problem:
    code: str
    subject: str
    detail: str = field(compare=False)

    def __str__(self) -> str:
        return f"{self.subject or 'cluster'}: {self.code}: {self.detail}"


class Status:
    """The cluster as the node `observer` sees it."""

    def __init__(self, observer: str, document: Json):
        self.observer = observer
        self.cluster: str = document["cluster"]
        self.nodes: dict[str, Json] = {node["node"]: node for node in document["nodes"]}
        self.conditions: list[Json] = document["conditions"]
        self.problems = parse_problems(document)

    def is_up(self, name: str) -> bool:
        return self.nodes.get(name, {}).get("state") == "up"

    def is_down(self, name: str) -> bool:
        """A node that is slow, or that only others can reach, is neither up nor down."""
        return not self.is_up(name) and not self.nodes.get(name, {}).get("still_heard")

    def has_removed_disk(self, name: str) -> bool:
        """Whether a member is refused because it was removed, and added again with its old data."""
        reason = self.nodes.get(name, {}).get("reason") or ""
        return f"node {name} was removed from the cluster in epoch " in reason

    def abilities(self, name: str) -> frozenset[str]:
        """What a node can do, if it is running."""
        codes = [each["code"] for each in self.conditions if each["node"] == name]
        return ABILITIES.difference(*(DISABLED_BY.get(code, ()) for code in codes))

    def faults(self, name: str, ignored: Collection[str]) -> list[Problem]:
        """The node's own problems. That it does not answer cannot be ignored."""
        if not self.is_up(name):
            return [Problem("node-down", name, "It does not answer.")]
        return [each for each in self.without(*TOLERATED, *ignored) if each.subject == name]

    def blockers(self, ignored: Collection[str]) -> list[Problem]:
        """The problems that counting replicas does not cover, such as cut links or lost data."""
        return self.without(*TOLERATED, *MISSING_REPLICAS, *ignored)

    def without(self, *codes: str) -> list[Problem]:
        return [problem for problem in self.problems if problem.code not in codes]

    def is_in(self, problem: Problem, datacenters: Collection[str]) -> bool:
        """Whether its subject is one of `datacenters`, a node there, or a link to one."""
        names = problem.subject.split()
        return any(self.nodes.get(name, {}).get("dc", name) in datacenters for name in names)


def parse_problems(document: Json) -> list[Problem]:
    """All problems other than notices."""
    if "problem_details" not in document:
        return [parse_text(text, document["conditions"]) for text in document["problems"]]
    return [
        Problem(each["code"], each["subject"], each["detail"])
        for each in document["problem_details"]
        if each["severity"] != "notice"
    ]


def parse_text(text: str, conditions: list[Json]) -> Problem:
    for each in conditions:
        if text.startswith(f"{each['node']}: ") and each["detail"] in text:
            return Problem(each["code"], each["node"], each["detail"])
    for pattern, code in CODES_BY_TEXT.items():
        if found := re.search(pattern, text):
            return Problem(code, found[1], text)
    return Problem("unknown", "", text)
