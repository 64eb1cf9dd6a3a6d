"""PostgreSQL with two standbys, one of them synchronous, driven by pgbench."""

import os
import re
import time
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

from harness import CORES, IN_FLIGHT, Sample, Shapes, attempts, figure, register, scratch
from postgres import Postgres
from store_atoll import Atoll

SETTINGS = (
    "shared_buffers=1GB",
    "maintenance_work_mem=1GB",
    "max_wal_size=8GB",
    "wal_keep_size=8GB",
    "checkpoint_timeout=1h",
    "jit=off",
    "plan_cache_mode=force_generic_plan",
    f"max_parallel_maintenance_workers={CORES}",
)
ID = """(doc->>'id') COLLATE "C" """
# The processes that last as long as their server.
PERMANENT = re.compile("checkpointer|background writer|walwriter|startup|walreceiver|walsender")


class Replicated:
    """New servers, which run until `stack` closes."""

    def __init__(self, stack: ExitStack) -> None:
        folder = scratch(stack)
        folder.chmod(0o711)
        synchronous = "synchronous_standby_names=ANY 1 (*)"
        self.primary = Postgres(stack, *SETTINGS, synchronous, parent=folder)
        self.servers = [self.primary]
        for _ in range(2):
            self.servers.append(Postgres(stack, *SETTINGS, parent=folder, primary=self.primary))
        self._wait_for_standbys()
        pids = [p for p in self._children() if PERMANENT.search(_proc(p, "cmdline"))]
        register(stack, lambda: pids)

    def copy(self, cluster: Atoll, keyspace: str) -> None:
        """Fills the table `docs` with the values that loadgen has written, under their numbers."""
        file = cluster.folder / "rows.csv"
        cluster.atoll("export", "-k", keyspace, "--fast", "--raw", "--file", file)
        with file.open() as rows:
            columns = rows.readline().strip().replace(",", " text, ")
        self.sql(f"""CREATE TABLE docs (key bigint PRIMARY KEY, doc jsonb) WITH (fillfactor = 85);
            CREATE TEMPORARY TABLE exported ({columns} text);
            \\copy exported FROM '{file}' CSV HEADER
            INSERT INTO docs SELECT ltrim(key, 'user')::bigint, value::jsonb FROM exported;
            VACUUM (FREEZE, ANALYZE) docs; CHECKPOINT;""")
        file.unlink()

    def sql(self, script: str) -> None:
        """Runs statements, and waits until both standbys have applied them."""
        self.primary.sql(script)
        self._wait_for_standbys()

    def shapes(self, script: str) -> Shapes:
        """Closed loops with few connections, and with one for each request that Atoll has."""
        counts = sorted({min(2 * CORES, IN_FLIGHT), min(8 * CORES, IN_FLIGHT), IN_FLIGHT})
        return {f"connections {count}": partial(self._send, script, count) for count in counts}

    def build(self, values: int) -> Sample:
        """Builds an index of `id` beside possible writers, and drops it."""
        before, start = self._cpu_seconds(), time.monotonic()
        self.primary.sql(f"CREATE INDEX CONCURRENTLY built ON docs ({ID})")
        sample = Sample(
            values / (time.monotonic() - start), (self._cpu_seconds() - before) / values
        )
        self.sql("DROP INDEX built")
        return sample

    def _send(self, script: str, connections: int, seconds: float) -> Sample:
        threads = max(1, CORES // 2)
        options = f"-n -M prepared -f - -c {connections} -j {threads} -T {max(1, round(seconds))}"
        before = self._cpu_seconds()
        output = self.primary.client("pgbench", *options.split(), stdin=script)
        if figure("failed transactions", output):
            raise SystemExit(f"PostgreSQL: failed requests:\n{output}")
        spent = (self._cpu_seconds() - before) / figure("actually processed", output)
        return Sample(figure("tps =", output), spent)

    def _wait_for_standbys(self) -> None:
        position = self.primary.sql("SELECT pg_current_wal_flush_lsn()")
        caught_up = f"SELECT count(*) FROM pg_stat_replication WHERE replay_lsn >= '{position}'"
        for _ in attempts("the standbys of PostgreSQL"):
            if int(self.primary.sql(caught_up)) == len(self.servers) - 1:
                return

    def _children(self) -> list[int]:
        pids = (server.process.pid for server in self.servers)
        return [int(child) for pid in pids for child in _proc(pid, f"task/{pid}/children").split()]

    def _cpu_seconds(self) -> float:
        """The user and system time of all processes. A server counts those that have ended."""
        pids = [server.process.pid for server in self.servers] + self._children()
        times = (_proc(pid, "stat").rpartition(")")[2].split()[11:15] for pid in pids)
        return sum(int(ticks) for of in times for ticks in of) / os.sysconf("SC_CLK_TCK")


def _proc(pid: int, name: str) -> str:
    """A file about a process, or nothing if that has ended."""
    with suppress(FileNotFoundError, ProcessLookupError):
        return Path(f"/proc/{pid}/{name}").read_text()
    return ""
