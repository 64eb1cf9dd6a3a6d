"""A Helm release in its own namespace, prepared as in docs/deploy/kubernetes.md."""

import contextlib
import json
from concurrent.futures import ThreadPoolExecutor
from threading import Event

from support import CHART, attempt, code_blocks, output, scratch, wait_for

ZONES = ["zone-a", "zone-b", "zone-c"]


class Release:
    def __init__(self, kubelet):
        self.kubelet, self.directory, self.written = kubelet, scratch(), {}
        self.env = kubelet.api.environment(kubelet.namespace)
        self.env["PATH"] = f"{self.directory}:{self.env['PATH']}"
        (self.directory / "atoll").symlink_to(f"{kubelet.image['layers'][0]}/usr/bin/atoll")
        self.shell(code_blocks("deploy/kubernetes.md", "sh")[0])

    def attempt(self, *command):
        return attempt(*command, cwd=self.directory, env=self.env)

    def shell(self, script):
        return output(self.attempt("sh", "-ec", script))

    def helm(self, *options, name="atoll"):
        values = ["--values=values.yaml", "--set=partitions=32,shutdownDelaySeconds=0"]
        return self.attempt("helm", "upgrade", "--install", name, CHART, *values, *options)

    def apply(self, *options, name="atoll"):
        output(self.helm("--wait", *options, name=name))

    def time_out(self, hook):
        """Fails a running hook now, so that no test depends on the length of a timeout."""
        path = f"/apis/batch/v1/namespaces/{self.kubelet.namespace}/jobs/atoll-{hook}"
        self.kubelet.api.call("PATCH", path, {"spec": {"activeDeadlineSeconds": 1}})

    def pod(self, prefix):
        return wait_for(prefix, lambda: self.kubelet.latest(prefix))

    def wait_for_log(self, prefix, text):
        wait_for(f"{prefix} to log {text}", lambda: text in self.pod(prefix).container.log())

    def admin(self):
        return self.pod("atoll-admin").container

    def atoll(self, line, **options):
        return self.admin().run("atoll", *line.split(), **options)

    def topology(self):
        return json.loads(self.atoll("topology show --output json"))

    def weights(self):
        return {node["node"]: node["capacity"] for node in self.topology()["nodes"]}

    def addresses(self):
        """The address of each ready node."""
        nodes = (pod for pod in self.kubelet.pods if "hostname" in pod.spec)
        return {pod.name: pod.address for pod in nodes if pod.is_ready}

    def wait_until_healthy(self):
        self.admin().wait_until_succeeds("atoll", "status", "--check")

    def load(self, keyspace="default"):
        self.wait_until_healthy()
        rows = self.written[keyspace] = {f"key-{n}": f"value-{n}" for n in range(300)}
        lines = "".join(json.dumps({"key": k, "value": v}) + "\n" for k, v in rows.items())
        self.atoll(f"load - --format jsonl --keyspace {keyspace}", input=lines)

    def assert_data(self):
        self.wait_until_healthy()
        for keyspace, expected in self.written.items():
            lines = self.atoll(f"export --keyspace {keyspace} --level ALL").splitlines()
            assert {row["key"]: row["value"] for row in map(json.loads, lines)} == expected

    @contextlib.contextmanager
    def writing(self, keyspace):
        """Writes new keys in the background. Every write must succeed."""
        rows, done = self.written[keyspace], Event()

        def write():
            while not done.wait(2):
                key = f"key-{len(rows)}"
                self.atoll(f"set {key} later --keyspace {keyspace} --deadline 30s")
                rows[key] = "later"

        with ThreadPoolExecutor() as pool:
            writer = pool.submit(write)
            try:
                yield
            finally:
                done.set()
            writer.result()
