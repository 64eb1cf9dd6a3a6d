"""The measurements. Each yields its figures as they become known."""

import resource
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial

from clusters import Failure, Node, note
from loopback import RACKS, Cluster, Usage, repeated
from writers import Writers

DCS = ("eu", "us", "ap")
IDLE_SECONDS = 10
# Voters record a new data directory in an epoch of its own, about 5 s after it appears.
QUIET_SECONDS = 8
EPOCH_MESSAGE = "cluster state updated"

Figures = Iterator[tuple[str, float]]


@dataclass(frozen=True)
class Size:
    """The founding cluster."""

    nodes: int
    datacenters: int
    partitions: int

    @property
    def dcs(self) -> tuple[str, ...]:
        return DCS[: self.datacenters]

    def found(self, cluster: Cluster) -> list[Node]:
        sizes = {dc: len(range(at, self.nodes, self.datacenters)) for at, dc in enumerate(self.dcs)}
        return cluster.declare_founders(sizes, self.partitions)


def life(cluster: Cluster, size: Size) -> Figures:
    """start, grow by a node per rack, lose a rack and shrink, under load; verify all writes"""
    founders = size.found(cluster)
    gateways = [next(node for node in founders if node.dc == dc) for dc in size.dcs]
    for node in gateways:
        with cluster.config(node).open("a") as config:
            config.write(f'\n[gateway]\nhttp = "{node.address}"\n')
    yield "until healthy, s", start_together(cluster, founders)
    cluster.wait_finalized()
    writers = Writers(cluster, gateways)
    with writers:
        added = cluster.prepare([cluster.declare(dc) for dc in size.dcs * len(RACKS)])
        rack = [node for node in cluster.nodes if (node.dc, node.rack) == (DCS[0], RACKS[-1])]
        rest = [node for node in added if node not in rack]
        for name, step, nodes in [
            ("grow", grow, added),
            ("lose a rack", lose, rack),
            ("shrink", shrink, rest),
        ]:
            note(f"{name}: {' '.join(node.name for node in nodes)}")
            began, written, failed = (
                time.monotonic(),
                len(writers.acknowledged),
                len(writers.failed),
            )
            step(cluster, nodes)
            cluster.wait_healthy()
            if len(writers.acknowledged) == written:
                raise Failure(f"no write was acknowledged during the step `{name}`")
            if errors := writers.failed[failed:]:
                note(f"first failed write: {errors[0]}")
            yield f"{name}, s", time.monotonic() - began
            yield f"{name}, failed writes", len(errors)
    for dc in size.dcs:
        # Writes reach other datacenters asynchronously.
        cluster.until(f"all writes in {dc}", partial(writers.verify, dc))
    yield "acknowledged writes, all verified", len(writers.acknowledged)


def start(cluster: Cluster, size: Size) -> Figures:
    """time until healthy, then the idle cost of a node"""
    yield "until healthy, s", start_together(cluster, size.found(cluster))
    wait_quiet(cluster)
    idle = cluster.idle(IDLE_SECONDS)
    node_seconds = idle.seconds * size.nodes
    yield "idle CPU per node, ms/s", idle.cpu * 1000 / node_seconds
    yield "idle packets/s per node", idle.packets / node_seconds
    yield "idle kB/s per node", idle.sent / 1000 / node_seconds
    yield "memory per node, MiB", cluster.memory()


def traffic(cluster: Cluster, size: Size) -> Figures:
    """bytes sent to add an empty node, and then to create a password"""
    start_together(cluster, size.found(cluster))
    cluster.wait_finalized()
    (new,) = cluster.prepare([cluster.declare(DCS[0])])
    wait_quiet(cluster)
    note(f"adding {new.name}")
    before, first = cluster.usage(), epochs(cluster, cluster.nodes[0])
    cluster.start([new])
    cluster.atoll("topology", "add", f"{new.dc}/{new.rack}/{new.name}", new.address)
    ends: list[Usage] = []

    def has_ended() -> bool:
        ends.append(wait_quiet(cluster))
        return has_settled(cluster, list(cluster.running))

    cluster.until("the move", has_ended)
    yield "add a node, epochs", epochs(cluster, cluster.nodes[0]) - first
    cluster.wait_healthy()
    idle = cluster.idle(IDLE_SECONDS)
    yield "idle cluster, kB/s", idle.sent / 1000 / idle.seconds
    yield from gross_and_net("add a node", ends[-1] - before, idle)

    before, known = cluster.usage(), {node: epochs(cluster, node) for node in cluster.running}
    cluster.atoll("password", "create", "web")
    cluster.until("the password", lambda: all(epochs(cluster, n) > known[n] for n in known))
    # Covers the acknowledgements, and the gossip that announces the epoch.
    time.sleep(1)
    yield from gross_and_net("password create", cluster.usage() - before, idle)


def plan(cluster: Cluster, size: Size) -> Figures:
    """CPU time of planning one more node; only the voters run"""
    founders = size.found(cluster)
    cluster.start(founders[:1], "--new-cluster")
    cluster.until("the first node", lambda: cluster.report("topology", "show"))
    voters = {row["node"] for row in cluster.report("topology", "show")["nodes"] if row["voter"]}
    cluster.start((node for node in founders[1:] if node.name in voters), "--new-cluster")
    cluster.wait_finalized()
    yield "cluster version", cluster.report("upgrade", "status")["version"]
    wait_quiet(cluster)
    idle = cluster.idle(IDLE_SECONDS / 2)
    before, children = cluster.usage(), children_cpu()
    cluster.atoll("topology", "plan", "--add", cluster.declare(DCS[0]).spec)
    used = cluster.usage() - before
    yield "elapsed, s", used.seconds
    yield "CPU of the command, s", children_cpu() - children
    yield (
        "CPU of the nodes above idle, s",
        max(0, used.cpu - idle.cpu * used.seconds / idle.seconds),
    )


def start_together(cluster: Cluster, nodes: list[Node]) -> float:
    began = time.monotonic()
    cluster.start(nodes)
    cluster.wait_healthy()
    return time.monotonic() - began


def grow(cluster: Cluster, nodes: list[Node]) -> None:
    cluster.start(nodes)
    cluster.atoll("topology", "apply", *repeated("--add", (node.spec for node in nodes)))
    wait_settled(cluster, list(cluster.running))


def lose(cluster: Cluster, nodes: list[Node]) -> None:
    def declare(node: Node) -> None:
        # The command is refused until the node is seen as down.
        cluster.until(
            f"the removal of {node.name}",
            lambda: cluster.atoll("topology", "lost", node.name) is not None,
        )

    cluster.kill(nodes)
    # Each command waits for moves that may involve the other dead nodes.
    pool = ThreadPoolExecutor(len(nodes))
    try:
        list(pool.map(declare, nodes))
    finally:
        pool.shutdown(wait=False)
    wait_settled(cluster, list(cluster.running))


def shrink(cluster: Cluster, nodes: list[Node]) -> None:
    cluster.atoll("topology", "apply", *repeated("--remove", (node.name for node in nodes)))
    wait_settled(cluster, [node for node in cluster.running if node not in nodes])
    cluster.kill(nodes)


def wait_settled(cluster: Cluster, members: list[Node]) -> None:
    cluster.atoll("topology", "show", "--wait")
    cluster.until(f"{len(members)} members", lambda: has_settled(cluster, members))


def has_settled(cluster: Cluster, members: list[Node]) -> bool:
    topology = cluster.report("topology", "show")
    listed = {row["node"] for row in topology["nodes"]}
    return not topology["moving"] and listed == {node.name for node in members}


def epochs(cluster: Cluster, node: Node) -> int:
    """The topologies that `node` has logged. Asking it would add traffic."""
    return cluster.log(node.name).read_text(errors="replace").count(EPOCH_MESSAGE)


def wait_quiet(cluster: Cluster) -> Usage:
    """Waits until epochs have stopped. Returns the usage one to two seconds after the last."""
    samples: dict[int, list[Usage]] = {}

    def is_quiet() -> bool:
        since = samples.setdefault(sum(epochs(cluster, node) for node in cluster.running), [])
        since.append(cluster.usage())
        return (since[-1] - since[0]).seconds >= QUIET_SECONDS

    cluster.until("the last epoch", is_quiet)
    return samples[max(samples)][1]


def gross_and_net(name: str, used: Usage, idle: Usage) -> Figures:
    yield f"{name}, gross kB", used.sent / 1000
    yield f"{name}, net kB", (used.sent - idle.sent * used.seconds / idle.seconds) / 1000


def children_cpu() -> float:
    """The CPU seconds of the commands that have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
