"""A cluster whose CPU, disks or link are limited as a cell describes."""

import itertools
import json
import os
import shutil
import struct
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from cells import Cell
from clusters import Failure, Node, note
from loopback import Cluster

KEYSPACE = "bench"
NODES_PER_DC = 3
PORTS_PER_CLUSTER = 100
ONE_WAY_DELAY = "40ms"
# Short against the deadline, so that a throttled node is slow rather than stalled.
CPU_PERIOD_MICROS = 20_000
CGROUPS = Path("/sys/fs/cgroup")
STEP_SECONDS_MAX = 120
STATUS_SECONDS_MAX = 6
# Gets then reach the disk, and cost the nodes much more CPU time than the client.
UNCACHED = (
    '[storage]\ncache_bytes = 0\nmemtable_bytes_max = "1MiB"\nscrub_bytes_per_second_max = 0\n'
)
# The gateway of each scheme with TLS.
TLS_SCHEMES = {"https": "http", "rediss": "redis"}
GATEWAY_TLS = 'certificate = "../certs/gateway.crt"\nkey = "../certs/gateway.key"\n'

_cluster_numbers = itertools.count()


@contextmanager
def log_folder(name: str, *, keep: bool) -> Iterator[Path]:
    """A temporary folder, which is also kept after a failure."""
    folder = Path(tempfile.mkdtemp(prefix=f"atoll-overload.{name}."))
    try:
        yield folder
        if not keep:
            shutil.rmtree(folder)
    finally:
        if folder.exists():
            note(f"{name}: the logs are in {folder}")


class LimitedCluster(Cluster):
    """Runs at full speed until `restrict`. Each cluster has its own ports."""

    def __init__(self, build: Path, folder: Path, cell: Cell) -> None:
        super().__init__(build / "atoll", folder, STEP_SECONDS_MAX)
        self.cell = cell
        self.first_port += PORTS_PER_CLUSTER * next(_cluster_numbers)
        # An older baseline has neither this option nor the finalization of upgrades.
        self.is_recent = b"--new-cluster" in subprocess.check_output(
            [self.program, "node", "--help"]
        )
        self.founders: list[Node] = []
        self.cgroups: dict[Node, Path] = {}
        self.shim = folder / "slow_disk.so"
        self.disk_times = folder / "disk-times"
        first, *others = map(str, sorted(os.sched_getaffinity(0)))
        self.on_node_core = ["taskset", "-c", first] if cell.cores else []
        self.on_client_cores = ["taskset", "-c", ",".join(others)] if cell.cores else []

    def launch(self) -> None:
        """Starts the nodes, and creates the keyspace and a password."""
        source = Path(__file__).with_name("slow_disk.c")
        subprocess.run(["cc", "-shared", "-fPIC", "-pthread", "-o", self.shim, source], check=True)
        self.disk_times.write_bytes(struct.pack("qq", 0, 0))
        dcs = ["eu", "us"] if self.cell.link_kbit else ["eu"]
        self.founders = self.declare_founders(
            dict.fromkeys(dcs, NODES_PER_DC), self.cell.partitions
        )
        if self.cell.scheme in TLS_SCHEMES:
            subprocess.run(
                [self.program, "cert", "gateway", "127.0.0.1", "--ca-dir", self.home / "certs"],
                env=self.env,
                capture_output=True,
                check=True,
            )
        for node in self.founders:
            self.configure(node, self.settings(node))
        self.start(self.nodes)
        self.wait_healthy()
        if self.is_recent:
            self.wait_finalized()
        if self.cell.workload == "pipeline":
            self.atoll("redis", "create", "0", KEYSPACE, "--pipelines", "concurrent")
        elif self.cell.scheme:
            options = ["--kind", "lww", "--pipelines", "concurrent"]
            self.atoll("redis", "create", "0", KEYSPACE, *options)
        else:
            conflict = "serial" if self.cell.workload == "serial" else "siblings"
            self.atoll("keyspace", "create", KEYSPACE, "--conflict", conflict)
        self.env["LOADGEN_PASSWORD"] = self.report("password", "create", "bench")["password"]

    def settings(self, node: Node) -> str:
        """The cell's sections of a node's configuration."""
        if self.cell.workload == "pipeline":
            text = f'[gateway]\nredis = "{node.address}"\nredis_client = "bench"\n'
        else:
            scheme = self.cell.scheme or "http"
            text = f'[gateway]\n{TLS_SCHEMES.get(scheme, scheme)} = "{node.address}"\n'
            text += 'memcached_client = "bench"\n' if scheme == "memcached" else ""
            text += GATEWAY_TLS if scheme in TLS_SCHEMES else ""
        return text + (UNCACHED if self.cell.workload == "get" else "")

    def node_command(self, node: Node) -> list[str | Path]:
        disk = ["env", f"LD_PRELOAD={self.shim}", f"SLOW_DISK={self.disk_times}"]
        disk += ["SLOW_DISK_READS=1"] if self.cell.read_ms else []
        options = ["--workers", "1"]
        options += ["--new-cluster"] if self.is_recent and node in self.founders else []
        options += ["--allow-faults"] if self.cell.link_kbit else []
        return [*self.on_node_core, *disk, *super().node_command(node), *options]

    def restrict(self) -> None:
        """Applies the cell's limit."""
        with self.disk_times.open("r+b") as times:
            times.write(struct.pack("qq", self.cell.sync_ms * 10**6, self.cell.read_ms * 10**6))
        if self.cell.link_kbit:
            self.atoll("fault", "delay", ONE_WAY_DELAY, "eu", "us")
            self.atoll("fault", "rate", f"{self.cell.link_kbit}kbit/s", "eu", "us")
        if self.cell.cores:
            try:
                for node in self.nodes:
                    self._restrict_cpu(node)
            except OSError as error:
                fix = "run as root, or with `--only disk link`"
                raise Failure(f"cannot set a CPU quota: {error}; {fix}") from error

    def status(self) -> tuple[str, list[str]]:
        """The health with the problem codes, and the details, as `atoll status` reports them."""
        command = [*self.on_client_cores, str(self.program), "status", "--output", "json"]
        try:
            done = subprocess.run(
                command, env=self.env, capture_output=True, timeout=STATUS_SECONDS_MAX, check=False
            )
        except subprocess.TimeoutExpired:
            return "no answer", []
        report = json.loads(done.stdout or "{}")
        if "health" not in report:
            return "no answer", (done.stdout + done.stderr).decode().splitlines()
        codes = sorted({problem["code"] for problem in report["problem_details"]})
        notices = [each for each in report["conditions"] if each["severity"] == "notice"]
        details = [f"{each['node']}: {each['code']}: {each['detail']}" for each in notices]
        return ", ".join([report["health"], *codes]), report["problems"] + details

    def close(self) -> None:
        super().close()
        for group in self.cgroups.values():
            group.rmdir()

    def _restrict_cpu(self, node: Node) -> None:
        is_v2 = (CGROUPS / "cgroup.controllers").exists()
        group = (CGROUPS if is_v2 else CGROUPS / "cpu") / f"{self.folder.name}.{node.name}"
        group.mkdir()
        self.cgroups[node] = group
        quota = round(self.cell.cores * CPU_PERIOD_MICROS)
        if is_v2:
            (group / "cpu.max").write_text(f"{quota} {CPU_PERIOD_MICROS}")
        else:
            (group / "cpu.cfs_period_us").write_text(str(CPU_PERIOD_MICROS))
            (group / "cpu.cfs_quota_us").write_text(str(quota))
        (group / "cgroup.procs").write_text(str(self.running[node].pid))
