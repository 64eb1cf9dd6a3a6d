"""Every alert begins when its fault is made and ends when it is repaired; every query of the dashboard has data.

usage: live.py PROGRAM      (`run full` calls it)

A Prometheus watches four nodes on this machine: eu-1 to eu-3, which hold every key, and us-1, which does, too. The alerts are the
shipped ones with times of a few seconds. Faults come one after the other, and may cause several alerts.
"""

import glob
import json
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import urllib.parse
import urllib.request

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]
sys.path.append(str(REPOSITORY / "benches"))

from clusters import Node, NodeCluster, free_ports

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
NODES = {"eu-1": "eu", "eu-2": "eu", "eu-3": "eu", "us-1": "us"}
REPLICAS = {"eu": 3, "us": 1}
PATIENCE = 150  # seconds until an alert begins or ends: the slowest figure covers the last minute
SMALL_DISK = 512 << 20
FAKETIME = next(glob.iglob("/usr/lib/*/faketime/libfaketime.so.1"), "")
SETTINGS = """
[storage]
durability = "periodic"
memtable_bytes_max = 262144
cache_bytes = 0
[handoff]
hint_bytes_max = 1048576
[repair]
cycle = "3s"
purge_after = "2s"
[gateway]
http = "127.0.0.1:0"
certificate = "../certs/gateway.crt"
key = "../certs/gateway.key"
"""


def until(what, missing, patience=PATIENCE):
    """Waits until `missing` returns nothing."""
    end = time.monotonic() + patience
    while still := missing():
        if time.monotonic() > end:
            raise SystemExit(f"monitoring: {what}: not within {patience} s, because of {still}")
        time.sleep(0.5)


class Cluster(NodeCluster):
    def __init__(self, folder):
        super().__init__(PROGRAM, folder, 10 * PATIENCE)
        self.clients = {}
        self.admin = dict(zip(NODES, free_ports(len(NODES))))
        ports = free_ports(len(NODES), socket.SOCK_DGRAM)
        self.named = {name: self.add(Node(dc, name, name, port)) for (name, dc), port in zip(NODES.items(), ports)}
        for node in self.found(16, REPLICAS):
            self.configure(node, SETTINGS, self.admin[node.name])
            # All nodes share the certificates that `issue` replaces.
            shutil.rmtree(self.home / node.name / "certs")
            (self.home / node.name / "certs").symlink_to("../certs")
        self.use_client('dc = "eu"')
        shutil.rmtree(self.home / "certs")
        self.atoll("cert", "ca", "--cluster", "local", "--dir", self.home / "certs", "--days", "60")
        self.issue("--days", "5")

    def issue(self, *options):
        self.atoll("cert", "all", "--topology", "topology.toml", "--dir", self.home / "certs", *options)
        self.atoll("cert", "gateway", "localhost", "--ca-dir", self.home / "certs", *options)

    def connect(self) -> None:
        """Starts a client that stays connected while it waits for input."""
        self.clients["client"] = subprocess.Popen([PROGRAM, "load", "-", "--profile", self.profile], stdin=subprocess.PIPE)

    def flood(self):
        """Starts a client that keeps a megabyte of incompressible writes to both datacenters in flight."""
        rows = self.folder / "flood.tsv"
        rows.write_text("key\tvalue\n" + "".join(f"flood-{n}\t{os.urandom(1000).hex()}\n" for n in range(30_000)))
        self.clients["flood"] = subprocess.Popen(
            [PROGRAM, "load", rows, "--level", "EACH_QUORUM", "--concurrency", "1000", "--profile", self.profile])

    def resume(self, *names, **environment):
        self.start([self.named[name] for name in names], "--allow-faults", **environment)

    def stop(self, *names, how=signal.SIGTERM):
        self.kill([self.named[name] for name in names], how)

    def disconnect(self, name):
        with self.clients.pop(name) as client:
            client.kill()

    def problems(self):
        """What `atoll status` says while something is wrong."""
        status = self.run("status", "--check")
        return status.returncode and status.stdout + status.stderr

    def write(self, count, name="rows", size=1000):
        rows = self.folder / f"{name}.tsv"
        rows.write_text("key\tvalue\n" + "".join(f"{name}-{n}\t{'x' * size}\n" for n in range(count)))
        return self.run("load", str(rows), "--level", "LOCAL_ONE")


class Prometheus:
    def __init__(self, folder, cluster):
        port = free_ports(1)[0]
        self.url = f"http://127.0.0.1:{port}/api/v1"
        subprocess.run(["cargo", "xtask", "monitoring", "--short", folder], cwd=REPOSITORY, check=True, capture_output=True)
        targets = json.dumps([f"127.0.0.1:{port}" for port in cluster.admin.values()])
        (folder / "prometheus.yml").write_text(
            "global: {scrape_interval: 1s, evaluation_interval: 1s}\nrule_files: [monitoring/alerts.yml]\n"
            f"scrape_configs:\n  - job_name: atoll\n    static_configs: [{{targets: {targets}}}]\n")
        with open(folder / "prometheus.log", "wb") as log:
            self.process = subprocess.Popen(
                ["prometheus", f"--config.file={folder}/prometheus.yml", f"--storage.tsdb.path={folder}/tsdb",
                 f"--web.listen-address=127.0.0.1:{port}"], stdout=log, stderr=log)

    def ask(self, path, **query):
        try:
            with urllib.request.urlopen(f"{self.url}/{path}?{urllib.parse.urlencode(query)}", timeout=10) as answer:
                return json.load(answer)["data"]
        except OSError:
            return {}

    def firing(self):
        return {alert["labels"]["alertname"] for alert in self.ask("alerts").get("alerts", []) if alert["state"] == "firing"}


def check_dashboard(prometheus):
    dashboard = json.loads((REPOSITORY / "monitoring/dashboard.json").read_text())
    queries = {panel["title"]: target["expr"] for panel in dashboard["panels"] for target in panel.get("targets", [])}
    queries = {title: query.replace("$__rate_interval", "10s") for title, query in queries.items()}
    until("every panel has data", lambda: [
        title for title, query in queries.items() if not prometheus.ask("query", query=query).get("result")], 60)
    print(f"monitoring: {len(queries)} panels have data", flush=True)


def main():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that processes end and the disk is unmounted
    with tempfile.TemporaryDirectory(prefix="atoll-monitoring-") as folder:
        folder = pathlib.Path(folder)
        cluster = Cluster(folder)
        disk = cluster.home / "eu-3" / "data"
        disk.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={SMALL_DISK}", "atoll-test", disk], check=True)
        prometheus = Prometheus(folder, cluster)
        try:
            cluster.resume(*NODES)
            until("the cluster is well", cluster.problems, 60)
            watch(cluster, prometheus, disk)
        finally:
            cluster.close()
            for process in [prometheus.process, *cluster.clients.values()]:
                process.kill()
                process.wait()
            subprocess.run(["umount", disk], check=True)


def watch(cluster, prometheus, disk):
    until("Prometheus answers", lambda: not prometheus.ask("rules").get("groups"), 30)
    rules = prometheus.ask("rules")
    unseen = {rule["name"] for group in rules["groups"] for rule in group["rules"]}

    def see(fault, *alerts, repair):
        """Waits until `alerts` fire, repairs, and waits until they have ended."""
        began, seen = time.monotonic(), set()
        until(f"{fault}: alerts begin", lambda: traffic() or seen.update(prometheus.firing()) or set(alerts) - seen)
        fired = time.monotonic() - began
        repair()
        until(f"{fault}: alerts end", lambda: traffic() or set(alerts) & prometheus.firing())
        unseen.difference_update(alerts)
        print(f"monitoring: {fault}: {', '.join(alerts)} after {fired:.0f} s, over {time.monotonic() - began - fired:.0f} s after the repair", flush=True)

    def traffic():
        """Some requests, so that there are figures about them. Returns nothing."""
        for number in range(3):
            cluster.run("put", f"key-{time.time_ns()}", "value", "--level", "LOCAL_QUORUM")
            cluster.run("get", f"key-{number}", "--level", "LOCAL_QUORUM")
        cluster.run("batch", order, "--atomic", "-k", "orders", "--deadline", "1s")

    def renew():
        cluster.disconnect("client")
        cluster.stop(*NODES)
        shutil.rmtree(cluster.home / "certs")
        cluster.issue()
        cluster.resume(*NODES)
        until("the cluster is well", cluster.problems, 60)
        cluster.connect()

    order = cluster.folder / "order.jsonl"
    order.write_text('{"op": "add", "key": "sold", "by": 1}\n')
    cluster.atoll("keyspace", "create", "orders", "--kind", "serial")
    cluster.connect()
    see("certificates of five days", "AtollCertificateExpires", "AtollGatewayCertificateExpires", "AtollClientCertificateExpires",
        "AtollCaExpires", repair=renew)
    cluster.atoll("keyspace", "create", "carts", "--quota", "4KiB")
    cluster.atoll("set", "large", "x" * 5_000, "-k", "carts")
    see("a full keyspace", "AtollQuotaNearlyFull", "AtollQuotaFull",
        repair=lambda: cluster.atoll("delete", "large", "-k", "carts"))
    traffic()
    check_dashboard(prometheus)
    cluster.disconnect("client")

    logs = [cluster.home / name / "data" / "audit" for name in NODES]
    for log in logs:
        shutil.rmtree(log, ignore_errors=True)
        log.touch()
    cluster.atoll("repair", "start")
    see("an unwritable audit log", "AtollAuditLogFails", repair=lambda: [log.unlink() for log in logs])

    cluster.atoll("fault", "partition", "eu", "us")
    see("a cut link", "AtollReplicationLag", repair=lambda: cluster.atoll("fault", "heal"))

    filler = disk / "filler"
    with open(filler, "wb") as file:
        free = os.statvfs(disk)
        os.posix_fallocate(file.fileno(), 0, free.f_bavail * free.f_frsize - (32 << 20))
    cluster.write(4_000)  # a node looks for free space after some MiB of writes
    see("a full disk", "AtollDiskFilling", "AtollNodeNotReady", "AtollNodeDegraded", repair=filler.unlink)

    cluster.stop("eu-2")
    cluster.resume("eu-2", LD_PRELOAD=FAKETIME, FAKETIME="+4s", FAKETIME_DONT_FAKE_MONOTONIC="1")
    see("a wrong clock", "AtollClockWrong", repair=lambda: (cluster.stop("eu-2"), cluster.resume("eu-2")))

    cluster.atoll("repair", "pause")
    see("repair is paused", "AtollRepairBehind", repair=lambda: cluster.atoll("repair", "start"))

    def end_flood():
        cluster.disconnect("flood")
        cluster.atoll("topology", "link", "eu", "us", "--bandwidth", "unlimited")

    cluster.atoll("topology", "link", "eu", "us", "--bandwidth", "2Mbit/s")
    cluster.flood()
    see("a full link", "AtollOverloaded", repair=end_flood)

    node = cluster.running[cluster.named["eu-1"]].pid
    slow = subprocess.Popen(["strace", "-f", "-p", str(node), "-e", "trace=fdatasync,fsync", "-e", "inject=fdatasync,fsync:delay_enter=700000",
                             "-o", "/dev/null"], stderr=subprocess.DEVNULL)
    threading.Thread(target=cluster.write, args=[8_000]).start()
    see("a slow disk", "AtollSlowSyncs", "AtollWritesStall", repair=lambda: (slow.send_signal(signal.SIGTERM), slow.wait()))

    hung = subprocess.Popen(["strace", "-f", "-p", str(node), "-e", "trace=fdatasync,fsync", "-e", "inject=fdatasync,fsync:delay_enter=60000000",
                             "-o", "/dev/null"], stderr=subprocess.DEVNULL)
    see("a hung disk", "AtollDiskStalled", repair=lambda: (hung.send_signal(signal.SIGTERM), hung.wait()))

    cluster.run("put", "deleted", "value")
    cluster.run("delete", "deleted")
    cluster.stop("eu-2", "eu-3", how=signal.SIGKILL)
    cluster.write(120_000, "missed", 8)
    see("two nodes of three are dead", "AtollNodeDown", "AtollQuorumLost", "AtollRequestsFail", "AtollHintsNearlyFull",
        "AtollPurgeBlocked", "AtollTransactionsFail", repair=lambda: cluster.resume("eu-2", "eu-3"))
    until("the cluster is well", cluster.problems, 60)

    cluster.stop("eu-2", "eu-3", "us-1")
    tables = sorted((cluster.home / "eu-1" / "data").rglob("*.sst"), key=lambda path: path.stat().st_size)
    with open(tables[-1], "r+b") as table:
        for offset in range(100, tables[-1].stat().st_size // 2, 4_096):
            table.seek(offset)
            table.write(b"damage")
    for number in range(0, 4_000, 50):
        cluster.run("get", f"rows-{number}", "--level", "ONE")
    see("a damaged file", "AtollFilesDamaged", repair=lambda: cluster.resume("eu-2", "eu-3", "us-1"))
    until("the cluster is well", cluster.problems, 60)

    cluster.stop(*NODES)
    see("no node runs", "AtollNoMetrics", repair=lambda: cluster.resume(*NODES))
    if unseen:
        raise SystemExit(f"monitoring: no fault was made for {sorted(unseen)}")
    print("monitoring: every alert has begun and ended", flush=True)


main()
