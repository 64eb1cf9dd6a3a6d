"""What the commands here ask Terraform and the cluster. Run them in the folder where you ran `terraform apply`."""
import argparse
import json
import re
import subprocess
import sys
import time
from collections.abc import Callable, Collection
from pathlib import Path
from typing import Any, NoReturn

import processes
from health import Json, Status
from rollout import Rules
from tool_versions import AWS_CLI

RECOVERY_SECONDS_MAX = 30 * 60  # a machine starts in two minutes; the rest is for a node that fetches what it missed
PAUSE_SECONDS = 5
CONNECT_SECONDS_MAX = 30  # the tunnel to a dead machine or region hangs
REPORT_SECONDS_MAX = 300  # so does a command on a machine with a stalled disk
DEADLINE = "--deadline=5s"  # an overloaded node may miss the default of 1 s
NOT_APPLIED = "Has `terraform apply` succeeded in this folder? If the first one failed, see Failures in terraform/README.md"
NOT_PLANNED = "If a variable is missing, set it in cluster.auto.tfvars. If a region is down, pass --skip DATACENTER"


class NoAnswer(Exception):
    pass


def fail(reason: str) -> NoReturn:
    sys.exit(f"{Path(sys.argv[0]).name}: {reason}")


def add_list_option(parser: argparse.ArgumentParser, option: str, metavar: str, text: str) -> None:
    parser.add_argument(option, metavar=metavar, type=lambda names: names.split(","), action="extend", default=[], help=text)


def add_ignore_option(parser: argparse.ArgumentParser) -> None:
    add_list_option(parser, "--ignore", "CODE", "continue despite these problems of `atoll status`")


def add_skip_option(parser: argparse.ArgumentParser) -> None:
    add_list_option(parser, "--skip", "DATACENTER", "do not contact these datacenters or their regions, as during an outage")


def confirm(question: str) -> bool:
    print(f"\n{question}\nType `yes` to continue: ", end="", flush=True)
    return sys.stdin.readline().strip() == "yes"


def terraform(*words: str) -> str:
    try:
        done = processes.run(["terraform", *words], stdout=subprocess.PIPE)
    except FileNotFoundError:
        fail("`terraform` is not in the PATH: install it")
    if done.returncode != 0:
        hint = NOT_PLANNED if words[0] == "plan" else NOT_APPLIED
        fail(f"`terraform {words[0]}` failed, as it says above. {hint}")
    return done.stdout


def outside(nodes: dict[str, Json], skipped: Collection[str]) -> dict[str, Json]:
    """The nodes that `--skip` leaves."""
    known = {node["dc"] for node in nodes.values()}
    if skipped and not set(skipped) < known:
        fail(f"cannot skip {', '.join(skipped)}: name some, but not all, of the datacenters {', '.join(sorted(known))}")
    return {name: node for name, node in nodes.items() if node["dc"] not in skipped}


def machines(skipped: Collection[str]) -> dict[str, Json]:
    """The output `nodes`: the nodes that have a machine, and the commands that reach them."""
    nodes = json.loads(terraform("output", "-json", "nodes"))
    if any("open-tunnel" in node["status"] for node in nodes.values()) and (problem := AWS_CLI.problem()):
        fail(problem)
    return outside(nodes, skipped)


def modules() -> dict[str, str]:
    """The address of each node's module. A node keeps its volume when a failed replacement leaves it without a machine."""
    found = re.findall(r'^(.+)\.aws_(?:instance|ebs_volume)\.node\["(.+)"\]$', terraform("state", "list"), flags=re.M)
    return {name: module for module, name in found}


def targets(skipped: Collection[str]) -> list[str]:
    """Options that keep Terraform out of the skipped regions. `-refresh=false` would still read their data sources."""
    if not skipped:
        return []
    nodes = machines(skipped)
    return sorted({f"-target={module}" for name, module in modules().items() if name in nodes})


def with_timeout(command: str) -> str:
    return re.sub("^ssh ", f"ssh -o ConnectTimeout={CONNECT_SECONDS_MAX} ", command)


def report(nodes: dict[str, Json], name: str, subcommand: str) -> Any:
    """Runs a read-only subcommand on a node, with the node's own profile."""
    command = with_timeout(nodes[name]["status"]).replace("atoll status", f"atoll {subcommand}", 1)
    try:
        # Without standard input: `ssh` would take what the operator answers.
        done = subprocess.run(f"{command} --output=json {DEADLINE}", shell=True, stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, timeout=REPORT_SECONDS_MAX)
        if done.returncode == 0:
            return json.loads(done.stdout)
        reason = done.stderr.strip()
    except (subprocess.TimeoutExpired, json.JSONDecodeError) as error:
        reason = str(error)
    raise NoAnswer(f"`atoll {subcommand}` failed on {name}: {reason}")


def ask(nodes: dict[str, Json], near: str = "") -> Status:
    """The status from the first member that answers.

    The node `near` is asked first, and then its datacenter: across a cut link, a running node looks dead.
    """
    dc, errors = nodes.get(near, {}).get("dc"), []
    for name in sorted(nodes, key=lambda name: (name != near, nodes[name]["dc"] != dc, name)):
        try:
            status = Status(name, report(nodes, name, "status"))
        except NoAnswer as error:
            errors.append(str(error))
            continue
        if name in status.nodes and not any(each.code == "removed" for each in status.faults(name, ())):
            return status
        errors.append(f"{name} is not a member of the cluster")
    advice = "Check your AWS credentials and SSH key, and whether the zone of the SSH tunnel is down: see Failures in terraform/README.md"
    raise NoAnswer("\n".join([f"no node answers. {advice}", *errors[:3]]))


def wait(check: Callable[[], list[str]], seconds: float) -> str:
    """Repeats `check` until it has no objections. Returns those that remain after `seconds`."""
    deadline, shown = time.monotonic() + seconds, ""
    while True:
        try:
            objections = "\n".join(check())
        except NoAnswer as error:
            objections = str(error)
        if not objections or time.monotonic() >= deadline:
            return objections
        if objections != shown:
            print(f"waiting: {objections}", flush=True)
        shown = objections
        time.sleep(PAUSE_SECONDS)


def wait_for_recovery(names: Collection[str], before: Status, rules: Rules) -> Status:
    nodes, status = machines(rules.skipped_datacenters), before
    # A new machine must be visible to the others.
    peers = {name: node for name, node in nodes.items() if name not in names and before.is_up(name)}

    def check() -> list[str]:
        nonlocal status
        status = ask(peers or nodes, status.observer)
        return rules.check_recovery(names, before, status)

    if objections := wait(check, RECOVERY_SECONDS_MAX):
        fail(f"these problems remain after {RECOVERY_SECONDS_MAX // 60} minutes:\n{objections}")
    return status


def print_health(status: Status) -> None:
    print("the cluster still has problems:" if status.problems else "the cluster is healthy", *status.problems, sep="\n")
