"""Simulates a node on more cores than this machine has, from a profile of three nodes.

    loadgen run --mix get=1 --level QUORUM --keys 10k --value fixed:1k --closed 512 &
    # While it runs, with the process IDs of the nodes:
    perf record -F 299 --call-graph dwarf,8192 -o nodes.data -p PID,PID,PID -- sleep 5
    perf script --no-inline -i nodes.data -F ip,sym | python3 benches/cluster/schedule.py

1. Each sample belongs to the task that was running. That gives each task's share of a request.
2. Requests pass these tasks in turn. A task runs on one core at a time, and a free core takes the
   task that has waited longest.

The result is an estimate. It leaves out locks, caches and the disk, and keeps the batch sizes of
the profile. A profile cannot tell the connections of clients from those of peers, so all of QUIC is
charged to the peers.
"""

import collections
import heapq
import math
import random
import re
import sys

PEERS = "peers"
READERS = "one for four cores and each peer"
SOCKETS = "one for four cores"
STRIPES = "one for each core"
MANY = 64

# Name, functions, and how many such tasks a node has.
TASKS: list[tuple[str, str, str | int]] = [
    ("socket", r"EndpointDriver", SOCKETS),
    ("QUIC of a connection", r"ConnectionDriver", PEERS),
    ("writer of a connection", r"write_lanes", PEERS),
    ("receiving from a peer", r"poll_frames|lanes::reader", PEERS),
    ("reader of a peer", r"serve_peer|on_peer_frame|Peers>::complete|read_frames", READERS),
    ("stripe", r"replica::stripe", STRIPES),
    ("reader of a client", r"serve_client|service::client", MANY),
    ("flush, compaction", r"Engine>?::maintain|engine::(flush|compact)", 2),
    ("log", r"storage::wal|LogSync", 1),
    ("memtable", r"Writer::(commit|write)|Engine>?::write", 1),
    ("committer", r"replica::commit", SOCKETS),
    ("runtime, waking, other", r"", MANY),
]

CORES = [1, 2, 4, 8, 16]
IN_FLIGHT = 256
REQUESTS = 20_000

# A step, and the number of one of its tasks.
Task = tuple[int, int]


def shares(profile: str) -> list[float]:
    """The share of each task in the CPU time of the nodes."""
    counts = collections.Counter(
        next(name for name, pattern, _ in TASKS if re.search(pattern, stack))
        for stack in profile.split("\n\n")
        if stack.strip()
    )
    return [counts[name] / counts.total() for name, _, _ in TASKS]


def speedup(steps: list[tuple[float, int]], cores: int) -> float:
    """The throughput relative to one core. Each step has its time and its number of tasks."""
    chance = random.Random(0)
    # The requests at each task, including the one that it works on.
    queued: collections.Counter[Task] = collections.Counter()
    ready: collections.deque[Task] = collections.deque()
    running: list[tuple[float, Task]] = []

    def enter(step: int) -> None:
        task = (step, chance.randrange(steps[step][1]))
        queued[task] += 1
        if queued[task] == 1:
            ready.append(task)

    for request in range(IN_FLIGHT):
        enter(request % len(steps))
    now, done = 0.0, 0
    while done < REQUESTS:
        while ready and len(running) < cores:
            task = ready.popleft()
            heapq.heappush(running, (now + steps[task[0]][0], task))
        now, task = heapq.heappop(running)
        queued[task] -= 1
        if queued[task]:
            ready.append(task)
        done += task[0] == len(steps) - 1
        enter((task[0] + 1) % len(steps))
    return done / now


def steps_of(times: list[float], peers: int, cores: int) -> list[tuple[float, int]]:
    """The steps of a request in a node with this many peers and cores."""
    sockets = math.ceil(cores / 4)
    counts = {PEERS: peers, READERS: peers * sockets, SOCKETS: sockets, STRIPES: cores}
    return [
        (time, counts[count] if isinstance(count, str) else count)
        for (_, _, count), time in zip(TASKS, times, strict=True)
        if time
    ]


def main() -> None:
    times = shares(sys.stdin.read())
    for (name, _, count), time in zip(TASKS, times, strict=True):
        print(f"{name:<24} {100 * time:5.1f} %  tasks: {count}")
    print("throughput relative to one core, with", *CORES, "cores")
    for peers in (2, 8):
        speedups = (speedup(steps_of(times, peers, cores), cores) for cores in CORES)
        print(f"{peers} peers:", *(f"{ratio:5.1f}" for ratio in speedups))


if __name__ == "__main__":
    main()
