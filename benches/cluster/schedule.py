"""Simulates a node on more cores than this machine has, from the profile that account.py reads.

    perf script --no-inline -i wire.data -F pid,comm,ip,sym | python3 -B schedule.py CLIENT_PID

1. Each sample of the nodes belongs to the task that was running. That gives each task's share of a request.
2. Requests pass these tasks in turn. A task runs on one core at a time, and a free core takes the task that has waited longest.

The result is an estimate. It leaves out locks, caches and the disk, and keeps batches as long as they were in the profile.
A profile cannot tell the connections of clients from those of peers, so that all of QUIC is charged to the peers.
"""

import collections
import heapq
import math
import random
import re
import sys

from account import busy_samples

PEERS = "peers"
READERS = "one for four cores and each peer"
SOCKETS = "one for four cores"
STRIPES = "one for each core"
MANY = 64

# Name, functions, and how many such tasks a node has.
TASKS = [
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
UNDER_WAY = 256
REQUESTS = 20_000


def shares(client):
    """The share of each task in the processor time of the nodes."""
    counts = collections.Counter()
    for pid, stack in busy_samples(sys.stdin):
        if pid != client:
            counts[next(name for name, pattern, _ in TASKS if re.search(pattern, stack))] += 1
    return [counts[name] / counts.total() for name, _, _ in TASKS]


def speedup(steps, cores):
    """Requests in the time that one core needs for one. `steps` has the time of each step, and the number of its tasks."""
    chance = random.Random(0)
    queued = collections.Counter()  # requests at each task, the one that it works on included
    ready, running = collections.deque(), []

    def enter(step):
        task = (step, chance.randrange(steps[step][1]))
        queued[task] += 1
        if queued[task] == 1:
            ready.append(task)

    for request in range(UNDER_WAY):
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


def steps_of(times, peers, cores):
    """The steps of a request in a node with so many peers and cores."""
    counts = {PEERS: peers, READERS: peers * math.ceil(cores / 4), SOCKETS: math.ceil(cores / 4), STRIPES: cores}
    return [(time, counts.get(count, count)) for (_, _, count), time in zip(TASKS, times) if time]


def main():
    times = shares(int(sys.argv[1]))
    for (name, _, count), time in zip(TASKS, times):
        print(f"{name:<24} {100 * time:5.1f} %  tasks: {count}")
    print("rate to that of one core, with", *CORES, "cores")
    for peers in (2, 8):
        print(f"{peers} peers:", *(f"{speedup(steps_of(times, peers, cores), cores):5.1f}" for cores in CORES))


main()
