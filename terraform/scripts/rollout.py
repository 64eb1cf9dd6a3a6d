"""The rules for replacing and removing nodes. Performs no I/O."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass

from health import Problem, Status
from quorums import Quorum

NO_VOTERS = "no-voter-majority"


@dataclass(frozen=True)
class Rules:
    """The rules, with the operator's exceptions. Each check returns its objections."""

    ignored_codes: Collection[str] = ()
    skipped_datacenters: Collection[str] = ()
    accepted_outages: Collection[str] = ()

    def order(self, names: Collection[str], status: Status) -> list[str]:
        """Dead nodes first, then faulty ones: each repair lets the next node stop."""

        def rank(name: str) -> tuple[bool, int, bool, str]:
            is_sound = not status.faults(name, self.ignored_codes)
            return status.is_up(name), len(status.abilities(name)), is_sound, name

        return sorted(names, key=rank)

    def check_stop(self, pending: list[str], status: Status, quorums: list[Quorum]) -> list[str]:
        """Whether the first of `pending` may stop now."""
        if status.is_down(pending[0]):
            return []
        problems = [each for each in self._blockers(status) if each.subject not in pending]
        objections = [*map(with_override, problems), *self._losses(pending[0], status, quorums)]
        if not status.faults(pending[0], self.ignored_codes):
            # This is no repair, so do not begin a rollout that would be refused halfway.
            for name in pending[1:]:
                objections = objections or list(self._losses(name, status, quorums, pending))
        return objections

    def check_recovery(self, names: Collection[str], before: Status, status: Status) -> list[str]:
        """Whether the new machines of `names` work, and have caused no problem elsewhere."""
        faults = [fault for name in names for fault in status.faults(name, self.ignored_codes)]
        new = [each for each in self._blockers(status) if each not in before.problems + faults]
        return [str(problem) for problem in faults + new]

    def check_removal(self, leaving: Collection[str], status: Status) -> list[str]:
        """A removal adds load and data to the other nodes, so an overload blocks it too."""
        if not leaving:
            return []
        problems = status.without("certificate-ended", *self.ignored_codes)
        return [
            f"{each.subject} cannot hand over its data: run `scripts/replace-nodes {each.subject}`,"
            f" or `scripts/atoll topology lost {each.subject}` if it is gone permanently"
            if each.subject in leaving
            else with_override(each)
            for each in problems
            if not status.is_in(each, self.skipped_datacenters)
            and not (each.subject in leaving and status.is_up(each.subject))
        ]

    def _blockers(self, status: Status) -> list[Problem]:
        """A cut link blocks even if it leads to a skipped datacenter, whose replicas are counted."""
        skipped = self.skipped_datacenters
        return [
            each
            for each in status.blockers(self.ignored_codes)
            if each.code == "link-down" or not status.is_in(each, skipped)
        ]

    def _losses(
        self, name: str, status: Status, quorums: list[Quorum], repaired: Collection[str] = ()
    ) -> Iterator[str]:
        settled: set[str | None] = set(self.accepted_outages)
        if NO_VOTERS in self.ignored_codes:
            settled.add(None)
        for quorum in quorums:
            keyspace = quorum.keyspace
            if keyspace in settled or not quorum.depends_on(name, status, repaired):
                continue
            settled.add(keyspace)
            others = sorted(quorum.nodes - {name, *repaired})
            faulty = [f"{n} ({faults[0].code})" for n in others if (faults := status.faults(n, ()))]
            spares = "raise its replication factor" if keyspace else "run at least three nodes"
            remedy = f"restore {', '.join(faulty)}" if faulty else spares
            option = f"--accept-outage {keyspace}" if keyspace else f"--ignore {NO_VOTERS}"
            yield f"stopping {name} may lose {quorum.name}: {remedy}, or pass {option}"


def with_override(problem: Problem) -> str:
    return f"{problem} (resolve it, or pass --ignore {problem.code})"
