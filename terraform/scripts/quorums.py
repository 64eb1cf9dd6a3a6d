"""Decides which quorums would be lost if a node stopped. Performs no I/O.

A quorum is lost if some partition has exactly enough working replicas, and the node is one of them.
One that is already lost does not count, so a dead node can always be replaced.

The decision uses counts, and assumes the worst placement. It therefore holds for any number of
racks and while data moves, but may refuse a node that shares no partition with a failed one.
"""

from collections.abc import Collection, Iterator
from dataclasses import dataclass

from health import READ, VOTE, WRITE, Json, Status

# Reads are also counted alone: they survive when all disks are full.
DATA_ACCESS = ({READ, WRITE}, {READ}, {WRITE})


@dataclass(frozen=True)
class Replicas:
    """Each partition is on `count` of `nodes`."""

    nodes: frozenset[str]
    count: int


@dataclass(frozen=True)
class Quorum:
    name: str
    keyspace: str | None
    """None for the voters."""
    groups: list[Replicas]
    needed: int

    @property
    def nodes(self) -> set[str]:
        return {name for group in self.groups for name in group.nodes}

    def depends_on(self, node: str, status: Status, repaired: Collection[str] = ()) -> bool:
        """Whether stopping `node` may lose it, once the nodes of `repaired` work again."""
        for access in DATA_ACCESS if self.keyspace else ({VOTE},):
            able = {name for name in self.nodes if access <= status.abilities(name)}
            certain = {name for name in able if status.is_up(name)}.union(repaired)
            possible = {name for name in able if not status.is_down(name)} | certain
            if node not in possible & self.nodes:
                continue
            # Bounds for the other working replicas of a partition that `node` has.
            fewest = most = 0
            for group in self.groups:
                others, count = group.nodes - {node}, group.count - (node in group.nodes)
                fewest += max(0, count - len(others - certain))
                most += min(count, len(others & possible))
            if fewest <= self.needed - 1 <= most:
                return True
        return False


def majority(name: str, keyspace: str | None, groups: list[Replicas]) -> Quorum:
    return Quorum(name, keyspace, groups, sum(group.count for group in groups) // 2 + 1)


def all_quorums(members: list[Json], keyspaces: list[Json]) -> Iterator[Quorum]:
    """Takes the nodes of `atoll topology show`, and the output of `atoll keyspace list`."""
    for keyspace in keyspaces:
        for factors in keyspace["replication_factor"], keyspace.get("next_replication_factor"):
            if factors:
                yield from keyspace_quorums(members, keyspace, factors)
    voters = frozenset(member["node"] for member in members if member["voter"])
    yield majority("the majority of the voters", None, [Replicas(voters, len(voters))])


def keyspace_quorums(
    members: list[Json], keyspace: Json, factors: dict[str, int]
) -> Iterator[Quorum]:
    name, groups = keyspace["name"], []
    for dc, factor in factors.items():
        nodes = frozenset(m["node"] for m in members if m["dc"] == dc and m["data"] != "none")
        if count := min(factor, len(nodes)):
            groups.append(Replicas(nodes, count))
            if keyspace["conflict"] != "serial":
                yield majority(f"LOCAL_QUORUM of keyspace {name} in {dc}", name, groups[-1:])
    yield majority(f"QUORUM of keyspace {name}", name, groups)
    yield Quorum(f"the last replica of keyspace {name}", name, groups, 1)
