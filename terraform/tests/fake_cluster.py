"""A cluster in memory, and a way to run the scripts against it in the test process."""

import runpy
import sys
from pathlib import Path

SCRIPTS = Path(__file__).parents[1] / "scripts"
sys.path.insert(0, str(SCRIPTS))

import admin
import cluster
import processes


def place(name):
    dc, rack, _ = name.split("-")
    return {"node": name, "dc": dc, "rack": rack, "address": f"{name}:7400"}


class FakeCluster:
    """Nodes are named DC-RACK-N. `problems` has a code for each subject that has one."""

    def __init__(self, names, factor=3):
        self.names = names.split()
        self.voters = self.names[:3]
        self.problems = {}
        self.commands = []
        self.drained = []
        self.reasons = {}
        factors = {place(name)["dc"]: factor for name in self.names}
        self.keyspaces = [{"name": "default", "conflict": "lww", "replication_factor": factors}]
        self.now = 0

    def members(self):
        return [
            place(n)
            | {"data": "some", "voter": n in self.voters, "capacity": int(n not in self.drained)}
            for n in self.names
        ]

    def status(self):
        states = {
            "node-down": {"state": "down", "still_heard": False},
            "node-silent": {"state": "down", "still_heard": True},
        }
        problems = [
            {"subject": subject, "code": code, "severity": "degraded", "detail": "Details."}
            for subject, code in self.problems.items()
        ]
        return {
            "cluster": "shop",
            "nodes": [
                place(name)
                | states.get(self.problems.get(name), {"state": "up"})
                | {"reason": self.reasons.get(name)}
                for name in self.names
            ],
            "conditions": [{"node": each["subject"], **each} for each in problems],
            "problem_details": problems,
        }

    def read(self, *words):
        return {
            "status": self.status(),
            "topology show": {"epoch": 1, "nodes": self.members()},
            "keyspace list": self.keyspaces,
            "keyspace show default": self.keyspaces[0],
        }[" ".join(words)]

    def report(self, _nodes, name, subcommand):
        if self.problems.get(name) == "node-down":
            raise cluster.NoAnswer(f"{name} is dead")
        return self.read(subcommand)

    def atoll(self, *words):
        self.commands.append(words)
        self.names += [w.split("=")[1].split("/")[2] for w in words if w.startswith("--add=")]
        if words[:2] == ("topology", "remove"):
            self.names.remove(words[2])
        return True

    def monotonic(self):
        return self.now

    def sleep(self, seconds):
        self.now += seconds

    def install(self, monkeypatch):
        """Replaces the scripts' connections to the nodes, their clock and their signal handlers."""
        monkeypatch.setattr(cluster, "report", self.report)
        monkeypatch.setattr(cluster, "time", self)
        monkeypatch.setattr(admin, "Admin", lambda *_: self)
        monkeypatch.setattr(processes, "prepare", lambda: None)
        monkeypatch.setattr(sys, "argv", [])
        return self

    def run(self, line):
        """Returns the script's error message, which is empty if it succeeds."""
        sys.argv[:] = line.split()
        try:
            runpy.run_path(str(SCRIPTS / sys.argv[0]), run_name="__main__")
        except SystemExit as error:
            return str(error)
        return ""
