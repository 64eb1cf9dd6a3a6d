"""Redis, Valkey and memcached, each driven by its own benchmark tool."""

import csv
import socket
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from functools import partial

from clusters import free_ports
from harness import (
    COMMAND_SECONDS_MAX,
    CORES,
    IN_FLIGHT,
    KEYS_AT_ONE,
    KEYS_REPLICATED,
    VALUE_BYTES,
    Counted,
    Sample,
    Shapes,
    attempts,
    background_seconds,
    figure,
    metered,
    register,
    run,
    scratch,
    server,
)

# The other half of the cores is for the client.
SERVER_THREADS = max(1, CORES // 2)


@dataclass
class RedisClient:
    """The tools of Redis or Valkey, for any server that speaks their protocol."""

    connection: list[str]
    pids: list[int]
    keys: int = KEYS_REPLICATED
    tools: str = "redis"

    def fill(self) -> None:
        """Writes every key. The tool's own SET picks keys at random, and would leave some out."""
        value = f"${VALUE_BYTES}\r\n{'x' * VALUE_BYTES}\r\n"
        sets = (f"*3\r\n$3\r\nSET\r\n$16\r\nkey:{n:012}\r\n{value}" for n in range(self.keys))
        output = run(f"{self.tools}-cli", *self.connection, "--pipe", stdin="".join(sets))
        if figure("errors", output) or figure("replies", output) != self.keys:
            raise SystemExit(f"not all keys were written:\n{output}")

    def send(self, options: str, requests: int) -> Sample:
        """One run. The tool fails at the first error reply."""
        options += f" -d {VALUE_BYTES} -r {self.keys} -n {requests} --csv"
        tool = f"{self.tools}-benchmark"
        before = background_seconds(self.pids)
        output, spent = metered(self.pids, tool, *self.connection, *options.split())
        foreground = spent - (background_seconds(self.pids) - before)
        row = next(csv.DictReader(output.splitlines()))
        p50, p99 = (float(row[f"{rank}_latency_ms"]) for rank in ("p50", "p99"))
        return Sample(float(row["rps"]), spent / requests, p50, p99, foreground / requests)


def durable_redis(stack: ExitStack) -> RedisClient:
    """A new Redis that syncs every write."""
    port, pid = _start_durable(stack)
    client = RedisClient(["-p", str(port)], [pid])
    register(stack, lambda: client.pids)
    return client


def add_replica(stack: ExitStack, primary: RedisClient, port: int) -> None:
    """Starts a durable replica that reaches `primary` at `port`, and counts as a part of it."""
    _, pid = _start_durable(stack, "--replicaof", "127.0.0.1", str(port))
    primary.pids.append(pid)


def redis_gets(stack: ExitStack, name: str) -> Shapes:
    """The pipelined gets of a new Redis or Valkey with mutual TLS."""
    [port] = free_ports(1)
    folder = scratch(stack)
    cert, key = str(folder / "tls.crt"), str(folder / "tls.key")
    request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=bench"
    run("openssl", *request.split(), "-out", cert, "-keyout", key)
    command = f"{name}-server --bind 127.0.0.1 --port 0 --tls-port {port}".split()
    command += ["--tls-ca-cert-file", cert, "--tls-cert-file", cert, "--tls-key-file", key]
    command += ["--tls-auth-clients", "yes", "--dir", str(folder), "--save", ""]
    if name == "valkey":  # Redis 7 does not support I/O threads with TLS.
        command += ["--io-threads", str(SERVER_THREADS)]
    process = stack.enter_context(server(command, "Ready to accept"))
    register(stack, lambda: [process.pid])
    connection = ["-p", str(port), "--tls", "--cacert", cert, "--cert", cert, "--key", key]
    client = RedisClient(connection, [process.pid], KEYS_AT_ONE, name)
    fill = "for n = 0, ARGV[1] - 1 do redis.call('set', ('key:%012d'):format(n), ARGV[2]) end"
    run(f"{name}-cli", *connection, "eval", fill, "0", str(KEYS_AT_ONE), "x" * VALUE_BYTES)

    def send(shape: str, requests: int) -> Sample:
        sample = client.send(f"-t get {shape}", requests)
        stats = run(f"{name}-cli", *connection, "info", "stats")
        if figure("keyspace_misses", stats) or figure("total_error_replies", stats):
            raise SystemExit(f"{name}: failed requests or misses:\n{stats}")
        return sample

    shapes = [f"-c {count} -P {IN_FLIGHT // count}" for count in (1, 2, 4, 8)]
    return {shape: Counted(partial(send, shape), 150_000) for shape in shapes}


def memcached_gets(stack: ExitStack) -> Shapes:
    """The multi-gets of a new memcached."""
    [port] = free_ports(1)
    workload = scratch(stack) / "memcaslap.cfg"
    workload.write_text(f"key\n16 16 1\nvalue\n{VALUE_BYTES} {VALUE_BYTES} 1\ncmd\n0 0\n1 1\n")

    def tell(command: str) -> str:
        with socket.create_connection(("127.0.0.1", port), COMMAND_SECONDS_MAX) as connection:
            connection.sendall(f"{command}\r\nquit\r\n".encode())
            return connection.makefile().read()

    def send(connections: int, seconds: float) -> Sample:
        # Each run writes new keys before its clock starts. Its TPS wrongly includes those writes,
        # and so would the CPU time.
        tell("flush_all")
        tell("stats reset")
        threads = max(n for n in (1, 2, 4) if n <= min(connections, SERVER_THREADS))
        options = (
            f"-s 127.0.0.1:{port} -T {threads} -c {connections} -d {IN_FLIGHT // connections} "
            f"-w {KEYS_AT_ONE // connections // 1024}k -t {max(1, int(seconds))}s"
        )
        output = run("memcaslap", "-F", workload, *options.split())
        stats = tell("stats")
        hits = figure("get_hits", stats)
        if not hits or figure("get_misses", stats) or figure("cmd_get", output) > hits + IN_FLIGHT:
            raise SystemExit(f"memcached: failed requests or misses:\n{output}{stats}")
        return Sample(hits / figure("Run time", output), float("nan"))

    command = f"memcached -u nobody -l 127.0.0.1 -p {port} -m 1024 -t {SERVER_THREADS}"
    process = stack.enter_context(server(command.split()))
    register(stack, lambda: [process.pid])
    for _ in attempts("memcached"):
        with suppress(OSError):
            tell("version")
            break
    return {f"-c {count} -d {IN_FLIGHT // count}": partial(send, count) for count in (1, 2, 4)}


def _start_durable(stack: ExitStack, *options: str) -> tuple[int, int]:
    """The port and the process of a new Redis."""
    [port] = free_ports(1)
    # A rewrite of its log would take CPU time from Atoll's turn.
    log = "--appendonly yes --appendfsync always --auto-aof-rewrite-percentage 0"
    command = f"redis-server --bind 127.0.0.1 --port {port} {log}".split()
    command += ["--dir", str(scratch(stack)), "--save", "", *options]
    return port, stack.enter_context(server(command, "Ready to accept")).pid
