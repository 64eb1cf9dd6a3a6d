"""The scripts against the real nodes of `examples/local`. Requires `isolated`."""

import json
import os
import shutil
import subprocess
import time
from pathlib import Path

import pytest

TESTS = Path(__file__).parent
SCRIPTS = TESTS.parent / "scripts"
ADMIN = f"{SCRIPTS}/atoll --certs .atoll"
CHANGE = f"{SCRIPTS}/change-nodes --yes --certs .atoll"
REPLACE = f"PATH=$PWD/stand-in:$PATH {SCRIPTS}/replace-nodes --yes"
CREATE_LARGE = f"{ADMIN} keyspace create large --record-bytes-max 1MiB"
FUNCTIONS = """
stop() {
  pid=$(cat .atoll/$1/pid)
  kill $pid || true
  while ps -o stat= -p $pid | grep -q '^[^Z]'; do sleep 0.1; done # bounded poll: by `run`
}
start() {
  atoll node --config .atoll/$1/atoll.toml </dev/null >>.atoll/$1/log 2>&1 &
  echo $! >.atoll/$1/pid
}
"""
# A new machine is a new process with a larger disk. Quorum writes must work in between.
TERRAFORM = r"""
case $1 in
state) PATH=${PATH#*:} terraform state list | sed s/^terraform_data/module.region.aws_instance/ ;;
apply)
  nodes=$(echo "$@" | grep -o '[a-z]*-[a-z]-[0-9]')
  echo $nodes >>replaced
  for node in $nodes; do stop $node; rm -f .atoll/$node/data/ballast; done
  for key in $(seq 10); do atoll set $key value --dc eu --level LOCAL_QUORUM --deadline 20s; done
  [ ! -e no-capacity ]
  for node in $nodes; do start $node; done ;;
*) PATH=${PATH#*:} exec terraform "$@" ;;
esac
"""


def run(line):
    options = {"capture_output": True, "text": True, "timeout": 600, "stdin": subprocess.DEVNULL}
    return subprocess.run(["sh", "-ec", FUNCTIONS + line], check=False, **options)


def must(line):
    done = run(line)
    assert done.returncode == 0, done.stdout[-3000:] + done.stderr
    return done.stdout


def until(line):
    deadline = time.monotonic() + 120
    while (done := run(line)).returncode != 0:  # bounded poll: 120 s
        assert time.monotonic() < deadline, f"{line}: {done.stdout}{done.stderr}"
        time.sleep(0.5)


def configure(**datacenters):
    regions = {
        dc: {"region": "here", "cidr": f"127.{number}.0.0/16", "zones": zones}
        for number, (dc, zones) in enumerate(datacenters.items(), 1)
    }
    plan = {"regions": regions, "partitions": 64}
    Path("override.tf.json").write_text(json.dumps({"module": {"plan": plan}}))


def deploy(**datacenters):
    configure(**datacenters)
    must("terraform get; terraform apply -auto-approve")
    until("atoll status --check")
    # As on AWS, the scripts read reports with a node's certificate, and need no particular seed.
    seeds = [node["address"] for node in members().values()]
    must(f"sed -i 's/^seeds.*/seeds = {json.dumps(seeds)}/' .atoll/client.toml")
    must("for type in crt key; do cp -f .atoll/eu-a-1/eu-a-1.$type .atoll/client.$type; done")


def replaced():
    return must("touch replaced; cat replaced; rm replaced").splitlines()


def members():
    return {node["node"]: node for node in json.loads(must("atoll topology show -o json"))["nodes"]}


@pytest.fixture(autouse=True)
def example(tmp_path, monkeypatch):
    assert "MOCK_URL" in os.environ, "these tests need namespaces: use `terraform/tests/run full`"
    must(f"{TESTS}/stage {TESTS.parent} {tmp_path}")
    monkeypatch.chdir(tmp_path / "examples/local")
    monkeypatch.delenv("ATOLL_PROFILE", raising=False)
    Path("stand-in").mkdir()
    Path("stand-in/terraform").write_text("#!/bin/sh -e" + FUNCTIONS + TERRAFORM)
    Path("stand-in/terraform").chmod(0o755)
    yield
    for pid in Path(".atoll").glob("*/pid"):
        must(f"stop {pid.parent.name}")
    run("umount .atoll/*/data || true; rm -r .atoll")


def test_two_zones_with_a_machine_that_did_not_return():
    deploy(eu={"a": 2, "c": 2})
    assert "apply` failed" in run(f"touch no-capacity; {REPLACE} eu-c").stderr
    assert replaced() == ["eu-c-1"]
    assert "may lose LOCAL_QUORUM" in run(f"rm no-capacity; {REPLACE} eu-a").stderr
    must(REPLACE)
    assert replaced() == ["eu-c-1", "eu-a-1", "eu-a-2", "eu-c-2"]


def test_one_zone_with_a_full_disk():
    deploy(eu={"a": 3})
    must(CREATE_LARGE)
    data = ".atoll/eu-a-2/data"
    must(f"stop eu-a-2; mv {data} .atoll/saved; mkdir {data}")
    must(f"mount -t tmpfs -o size=400m tmpfs {data}; cp -a .atoll/saved/. {data}; start eu-a-2")
    until("atoll status --check")
    must(f"fallocate -l {shutil.disk_usage(data).free - (30 << 20)} {data}/ballast")
    until("head -c 500000 /dev/urandom | atoll set -k large $$; atoll status | grep disk-full")
    must(REPLACE)
    assert replaced() == ["eu-a-2", "eu-a-1", "eu-a-3"]


def test_a_dead_datacenter_and_an_interrupted_addition():
    deploy(eu={"a": 3}, us={"a": 1})
    must(f"{ADMIN} topology pause; {ADMIN} topology resume")  # the first change needs all voters
    must("stop us-a-1")
    until("atoll status -o json | grep dc-down")
    replace = f"{REPLACE} --skip us --ignore no-voter-majority eu-a-2"
    assert "may lose QUORUM of keyspace default" in run(replace).stderr
    must(f"{replace} --accept-outage default")
    assert replaced() == ["eu-a-2"]

    configure(eu={"a": 4}, us={"a": 1})
    assert "apply` failed" in run(f"chmod -x start; {CHANGE} --skip us").stderr
    must(f"chmod +x start; {CHANGE} --skip us")
    assert "eu-a-4" in members()


def test_administration():
    deploy(eu={"a": 3})
    assert run("atoll keyspace create cache").returncode == 7
    must(f"{ADMIN} keyspace create cache --rf eu=1; {ADMIN} keyspace grant cache app read")
    assert "--accept-outage cache" in run(REPLACE).stderr and replaced() == []

    must(f"{CREATE_LARGE}; stop eu-a-1")
    Path("value").write_bytes(os.urandom(300_000))
    must(f"{ADMIN} set -k large --deadline 20s -- '-a $key' <value")
    must(f"{ADMIN} get -k large --deadline 20s --output raw -- '-a $key' | cmp - value")
    assert run(f"{ADMIN} get --deadline 20s absent").returncode == 3
    assert "--certs" in run(f"{SCRIPTS}/atoll status").stderr
    assert "before this script" in run(f"PATH={SCRIPTS}:$PATH atoll status").stderr
