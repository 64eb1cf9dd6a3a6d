#!/usr/bin/env python3
"""Machines for the mock cloud: a systemd container for each instance, with its disk, address and user data.

usage: machines.py FOLDER sync              make the containers follow the instances of the mock
       machines.py FOLDER run NODE WORD…    run a command in the machine of a node
       machines.py FOLDER end               end all containers, and free the disks

FOLDER keeps disks and logs, and has the files `root` (a link to the root file system), `url` (of the mock) and `regions`.
It all runs inside the network namespace of the test: each machine has one of its own, on a bridge to the mock.
"""
import base64
import gzip
import os
import re
import signal
import subprocess
import sys
import time
from pathlib import Path

import boto3

BRIDGE = "cloud0"
MOCK_ADDRESS = "10.255.255.254/8"  # every network of the examples is on the link
STOP_SECONDS_MAX = 60

# Debian's awscli is too old to take the address of the cloud from its environment.
AWS = """#!/bin/sh
export AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=test AWS_EC2_METADATA_DISABLED=true
exec /usr/bin/aws --endpoint-url {url} "$@"
"""


def command(*words, **options):
    return subprocess.run([str(word) for word in words], check=True, text=True, capture_output=True, **options).stdout


class Machines:
    def __init__(self, folder):
        self.folder = Path(folder).resolve()
        self.url = (self.folder / "url").read_text().strip()
        self.name = f"atoll-{self.folder.stat().st_ino}"  # of network namespaces: no other run has it
        self.regions = (self.folder / "regions").read_text().split()

    def instances(self):
        """Running instances that have their disk, or need none: node, id, address, disk and user data."""
        found = {}
        for region in self.regions:
            ec2 = boto3.client("ec2", region_name=region, endpoint_url=self.url)
            disks = {a["InstanceId"]: v["VolumeId"] for v in ec2.describe_volumes()["Volumes"]
                     for a in v["Attachments"] if a["Device"] == "/dev/sdf"}
            running = [{"Name": "instance-state-name", "Values": ["running"]}]
            for reservation in ec2.describe_instances(Filters=running)["Reservations"]:
                for instance in reservation["Instances"]:
                    name = instance["InstanceId"]
                    data = ec2.describe_instance_attribute(InstanceId=name, Attribute="userData")["UserData"]["Value"]
                    data = base64.b64decode(data)
                    text = gzip.decompress(data).decode()
                    node = re.search(r"NODE=([\w-]+)", text)
                    if not node:  # it came with the traffic, and is called after its machine
                        node = re.search(r"DC=([\w-]+)", text)[1] + f"-{name}"
                        found[node] = (name, instance["PrivateIpAddress"], None, data)
                    elif name in disks:
                        found[node[1]] = (name, instance["PrivateIpAddress"], disks[name], data)
        return found

    def machines(self):
        return {f.name: f.read_text().split() for f in (self.folder / "machines").glob("*")}

    def sync(self):
        instances = self.instances()
        for node, (instance, pid) in self.machines().items():
            if instances.get(node, [None])[0] != instance:
                self.end(node, int(pid))
        present = self.machines()
        for node in sorted(set(instances) - set(present)):
            self.begin(node, *instances[node])

    def begin(self, node, instance, address, disk, user_data):
        seed = self.folder / "seeds" / instance
        seed.mkdir(parents=True, exist_ok=True)
        (seed / "user-data").write_bytes(user_data)
        (seed / "meta-data").write_text(f"instance-id: {instance}\nlocal-hostname: {node}\n")
        tool = self.folder / "aws"
        tool.write_text(AWS.format(url=self.url.replace("127.0.0.1", MOCK_ADDRESS.split("/")[0])))
        tool.chmod(0o755)
        space = self.join(node, address)
        by_id = f"/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_{disk.replace('-', '')}" if disk else ""
        disks = [f"--bind={self.attach(disk)}:{by_id}"] if disk else []
        log = (self.folder / f"{node}.{instance}.log").open("w")
        process = subprocess.Popen(
            ["systemd-nspawn", "--quiet", "--boot", "--volatile=overlay", "--register=no", "--keep-unit",
             f"--directory={(self.folder / 'root').resolve()}", f"--machine={instance}", "--console=passive",
             f"--network-namespace-path=/run/netns/{space}", f"--bind-ro={seed}:/var/lib/cloud/seed/nocloud",
             f"--bind-ro={tool}:/usr/local/bin/aws", *disks],
            stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True,
            env={**os.environ, "SYSTEMD_NSPAWN_UNIFIED_HIERARCHY": "1"})
        (self.folder / "machines").mkdir(exist_ok=True)
        (self.folder / "machines" / node).write_text(f"{instance} {process.pid}")

    def join(self, node, address):
        """The node's network namespace on the bridge, which outlives its machines as the address does."""
        space = f"{self.name}-{node}"
        if Path(f"/run/netns/{space}").exists():
            return space
        if BRIDGE not in command("ip", "-brief", "link"):
            command("ip", "link", "add", BRIDGE, "type", "bridge")
            command("ip", "addr", "add", MOCK_ADDRESS, "dev", BRIDGE)
            command("ip", "link", "set", BRIDGE, "up")
        command("ip", "netns", "add", space)
        link = node[-15:]  # no name of a link is longer
        command("ip", "link", "add", link, "type", "veth", "peer", "name", "eth0", "netns", space)
        command("ip", "link", "set", link, "master", BRIDGE, "up")
        command("ip", "-n", space, "addr", "add", f"{address}/8", "dev", "eth0")
        command("ip", "-n", space, "link", "set", "eth0", "up")
        command("ip", "-n", space, "link", "set", "lo", "up")
        return space

    def attach(self, disk):
        file = self.folder / "disks" / disk
        if not file.exists():
            file.parent.mkdir(exist_ok=True)
            with file.open("wb") as new:
                new.writelines([os.urandom(1 << 20)] * 2048)  # a new encrypted volume reads as random bytes
        attached = command("losetup", "--noheadings", "--output", "NAME", "--associated", file).strip()
        return attached or command("losetup", "--find", "--show", file).strip()

    def end(self, node, pid):
        """As a cloud ends an instance: the machine shuts down, then it is gone."""
        try:
            os.kill(pid, signal.SIGTERM)
            deadline = time.monotonic() + STOP_SECONDS_MAX
            while "State:\tZ" not in Path(f"/proc/{pid}/status").read_text():
                if time.monotonic() > deadline:
                    sys.exit(f"machines.py: the machine of {node} does not end")
                time.sleep(0.1)
        except (ProcessLookupError, FileNotFoundError):
            pass
        (self.folder / "machines" / node).unlink()

    def end_all(self):
        for node, (_, pid) in self.machines().items():
            self.end(node, int(pid))
        for disk in (self.folder / "disks").glob("*"):
            device = command("losetup", "--noheadings", "--output", "NAME", "--associated", disk).strip()
            if device:
                command("losetup", "--detach", device)
        for space in Path("/run/netns").glob(f"{self.name}-*"):
            command("ip", "netns", "delete", space.name)

    def run(self, node, words):
        pid = self.machines()[node][1]
        leader = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()[0]
        return subprocess.run(["nsenter", "-t", leader, "-m", "-u", "-i", "-n", "-p", "--", *words]).returncode


if __name__ == "__main__":
    machines = Machines(sys.argv[1])
    match sys.argv[2:]:
        case ["sync"]:
            machines.sync()
        case ["run", node, *words]:
            sys.exit(machines.run(node, words))
        case ["end"]:
            machines.end_all()
        case _:
            sys.exit(__doc__)
