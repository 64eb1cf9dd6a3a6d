"""Three nodes of Cassandra that sync every write, driven by go-ycsb at QUORUM."""

import json
import os
import socket
import struct
import time
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

from clusters import cpu_seconds, free_ports, note
from harness import (
    IN_FLIGHT,
    KEYS_REPLICATED,
    VALUE_BYTES,
    Counted,
    Sample,
    Shapes,
    attempts,
    figure,
    metered,
    register,
    scratch,
    server,
)

HOSTS = ["127.0.0.1", "127.0.0.2", "127.0.0.3"]
# The JDK packages whose internals Cassandra uses, by module.
OPENED = {
    "java.base": "java.io java.lang java.lang.module java.lang.reflect java.math java.net java.nio "
    "java.util java.util.concurrent java.util.concurrent.atomic jdk.internal.loader sun.nio.ch "
    "jdk.internal.math jdk.internal.misc jdk.internal.module jdk.internal.ref jdk.internal.reflect",
    "java.management": "com.sun.jmx.remote.security",
    "java.rmi": "sun.rmi.registry sun.rmi.server",
    "java.sql": "java.sql",
    "jdk.management": "com.sun.management.internal",
}
JVM_OPTIONS = (
    "-Xms2G -Xmx2G -XX:+UseParallelGC -XX:+PerfDisableSharedMem "
    "-XX:-UseDynamicNumberOfCompilerThreads "
    "-Dio.netty.tryReflectionSetAccessible=true -Dcassandra-foreground=yes "
    "-Dcassandra.skip_wait_for_gossip_to_settle=0 -Dcassandra.ring_delay_ms=3000"
)
# Without a configuration, every debug line is written.
LOGGING = """<configuration>
<appender name="out" class="ch.qos.logback.core.ConsoleAppender">
<encoder><pattern>%level %msg%n</pattern></encoder></appender>
<root level="WARN"><appender-ref ref="out"/></root>
</configuration>"""
MIXES = {"get": "readproportion=1 updateproportion=0", "put": "readproportion=0 updateproportion=1"}
# A JVM counts as warm when its compilers take less than this share of its CPU time.
COMPILING_SHARE_WARM = 0.05
# Opcodes and a consistency level of the CQL native protocol, version 4.
ERROR, STARTUP, QUERY = 0, 1, 7
ALL = 5


class Cassandra:
    """A new cluster that holds the keys, and runs until `stack` closes."""

    def __init__(self, stack: ExitStack, jars: Path) -> None:
        self.port, peer_port = free_ports(2)
        self.processes = []
        for number in range(len(HOSTS)):
            home = scratch(stack)
            (home / "cassandra.yaml").write_text(_settings(number, self.port, peer_port))
            (home / "logback.xml").write_text(LOGGING)
            process = stack.enter_context(server(_java(home, jars)))
            stack.callback(process.kill)  # A graceful stop would flush data that is then deleted.
            self.processes.append(process)
        self.pids = [process.pid for process in self.processes]
        register(stack, lambda: self.pids)
        for host in HOSTS:
            self._wait_for_count(host, "system.peers_v2", len(HOSTS) - 1)
        replication = f"{{'class': 'SimpleStrategy', 'replication_factor': {len(HOSTS)}}}"
        self._query(HOSTS[0], f"CREATE KEYSPACE test WITH replication = {replication}")
        self._query(
            HOSTS[0], "CREATE TABLE test.usertable (ycsb_key text PRIMARY KEY, field0 text)"
        )
        for host in HOSTS:
            self._wait_for_count(host, "test.usertable", 0)
        self.compilers_come_first = self._prioritize_compilers()
        # The tool gives each thread an equal share of the keys, and does not report misses.
        self._send("load", "threadcount=50", KEYS_REPLICATED)
        self._wait_for_count(HOSTS[0], "test.usertable", KEYS_REPLICATED)

    def shapes(self, operation: str) -> Shapes:
        """One or two connections to each node."""
        options = f"{MIXES[operation]} threadcount={IN_FLIGHT} cassandra.connections="
        return {
            f"connections {count}": Counted(partial(self._send, "run", f"{options}{count}"), 4000)
            for count in (1, 2)
        }

    def warm(self, seconds: float) -> None:
        """Sends both requests until the JVMs have compiled them, for at most `seconds`."""
        mix = f"readproportion=0.5 updateproportion=0.5 threadcount={IN_FLIGHT}"
        driver = Counted(partial(self._send, "run", mix), 500)
        previous = 1.0
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            compiling, total = self._compiler_seconds(), cpu_seconds(self.pids)
            rate = 2 * driver(10).rate  # The sample covers one of the two requests.
            share = (self._compiler_seconds() - compiling) / (cpu_seconds(self.pids) - total)
            note(f"  Cassandra warms up: {rate:.0f}/s, {share:.0%} compiling")
            if self.compilers_come_first and max(previous, share) < COMPILING_SHARE_WARM:
                return
            previous = share
        note("  warning: Cassandra may not be warm; if its rate still rose, raise --jvm-warmup")

    def _compilers(self) -> list[Path]:
        """The JIT compiler threads, in /proc."""
        found = []
        for pid in self.pids:
            for thread in Path(f"/proc/{pid}/task").iterdir():
                with suppress(OSError):
                    if "CompilerThre" in (thread / "comm").read_text():
                        found.append(thread)
        return found

    def _compiler_seconds(self) -> float:
        stats = ((one / "stat").read_text().rpartition(")")[2].split() for one in self._compilers())
        return sum(int(stat[11]) + int(stat[12]) for stat in stats) / os.sysconf("SC_CLK_TCK")

    def _prioritize_compilers(self) -> bool:
        """On few cores, hundreds of request threads would starve the compilers for many minutes."""
        try:
            for thread in self._compilers():
                os.setpriority(os.PRIO_PROCESS, int(thread.name), -15)
        except PermissionError:
            note("  without CAP_SYS_NICE, Cassandra warms up slowly")
            return False
        return True

    def _send(self, phase: str, properties: str, requests: int) -> Sample:
        cluster = ",".join(f"{host}:{self.port}" for host in HOSTS)
        properties += (
            f" cassandra.cluster={cluster} debug.pprof=127.0.0.1:0 requestdistribution=uniform"
            f" recordcount={KEYS_REPLICATED} operationcount={requests}"
            f" fieldcount=1 fieldlength={VALUE_BYTES}"
        )
        options = [f"--prop={one}" for one in properties.split()]
        output, spent = metered(
            self.pids, "env", "GOGC=1000", "go-ycsb", phase, "cassandra", *options
        )
        summary = output.rpartition("Run finished")[2]
        if "_ERROR" in summary:
            raise SystemExit(f"Cassandra: failed requests:\n{summary}")
        latencies = (figure(f"{rank}th(us)", summary) / 1000 for rank in (50, 99))
        return Sample(figure("OPS", summary), spent / figure("Count", summary), *latencies)

    def _wait_for_count(self, host: str, table: str, rows: int) -> None:
        for _ in attempts(f"{rows} rows in Cassandra's {table}"):
            if any(process.poll() is not None for process in self.processes):
                raise SystemExit("a node of Cassandra has stopped; it needs Java 17")
            with suppress(OSError):
                reply = self._query(host, f"SELECT count(*) FROM {table}")
                if reply.endswith(struct.pack(">q", rows)):
                    return

    def _query(self, host: str, statement: str) -> bytes:
        """The body of the reply. go-ycsb cannot create a keyspace, and the jars have no cqlsh."""
        startup = b"\0\1\0\x0bCQL_VERSION\0\x053.0.0"
        query = struct.pack(f">i{len(statement)}sHB", len(statement), statement.encode(), ALL, 0)
        header = struct.Struct(">BBhBi")
        with (
            socket.create_connection((host, self.port), 60) as link,
            link.makefile("rb") as replies,
        ):
            for opcode, body in ((STARTUP, startup), (QUERY, query)):
                link.sendall(header.pack(4, 0, 0, opcode, len(body)) + body)
                *_, result, length = header.unpack(replies.read(header.size))
                reply = replies.read(length)
                if result == ERROR:
                    raise OSError(f"Cassandra: {statement}: {reply[6:]!r}")
        return reply


def _java(home: Path, jars: Path) -> list[str]:
    return [
        "java",
        *JVM_OPTIONS.split(),
        *(
            f"--add-opens={module}/{package}=ALL-UNNAMED"
            for module, packages in OPENED.items()
            for package in packages.split()
        ),
        f"-javaagent:{next(jars.glob('jamm-*.jar'))}",
        f"-Dcassandra.storagedir={home}",
        *("-cp", f"{home}:{jars}/*", "org.apache.cassandra.service.CassandraDaemon"),
    ]


def _settings(number: int, client_port: int, peer_port: int) -> str:
    """The settings that differ from the defaults, or have none. JSON is valid YAML."""
    seeds = {
        "class_name": "org.apache.cassandra.locator.SimpleSeedProvider",
        "parameters": [{"seeds": f"{HOSTS[0]}:{peer_port}"}],
    }
    settings = {
        "commitlog_sync": "batch",
        "memtable": {"configurations": {"default": {"class_name": "TrieMemtable"}}},
        "memtable_allocation_type": "offheap_objects",
        "storage_compatibility_mode": "NONE",
        "sstable": {"selected_format": "bti"},
        # JVMs that have just started can miss the default.
        "write_request_timeout": "10s",
        "partitioner": "org.apache.cassandra.dht.Murmur3Partitioner",
        "endpoint_snitch": "SimpleSnitch",
        "auto_bootstrap": False,
        "num_tokens": 1,
        "initial_token": str((number - 1) * 2**64 // len(HOSTS)),
        "listen_address": HOSTS[number],
        "rpc_address": HOSTS[number],
        "native_transport_port": client_port,
        "storage_port": peer_port,
        "seed_provider": [seeds],
    }
    return json.dumps(settings)
