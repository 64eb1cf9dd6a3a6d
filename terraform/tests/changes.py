#!/usr/bin/env python3
"""Plans every variable of the module `region`, the user data and the map of nodes with another value: no running machine may
change.

usage: changes.py ROOT PACKAGE      (ROOT: an applied copy of an example; PACKAGE: another `.deb`)

Instances, their addresses and their disks' attachments must stay as they are. A variable without another value here
fails, so that a new one cannot be forgotten.
"""
import json
import re
import subprocess
import sys
from pathlib import Path

SETTINGS = {
    "image": '"ami-1234567890abcdef0"',
    "architecture": '"arm64"',
    "instance_type": '"c6i.xlarge"',
    "disk": "{ size = 200, iops = 6000, throughput = 250 }",
    "elastic_max": "3",
    "operator_key": '"ssh-ed25519 BBBB bob"',
    "alarm_email": '"ops@example.com"',
    "allow_destroy": "false",
    "client_cidrs": '["10.20.0.0/16", "10.21.0.0/16"]',
    "monitoring_cidrs": '["10.22.0.0/16"]',
    "collector": '{ cidrs = ["0.0.0.0/0"], port = 443 }',
    "load_balancer": "{ port = 8443 }",
    "redis": "true",
    "memcached": '{ cidrs = ["10.23.0.0/16"], client = "cache", plaintext = true }',
    "settings": '{ repair = { cycle = "2h" } }',
    "environment": '{ OTEL_SERVICE_NAME = "kv" }',
    "secret_files": '["other"]',
}
WIRING = {"datacenter", "plan"}  # what the modules tell each other
MACHINE = ("aws_instance", "aws_network_interface", "aws_volume_attachment")


def with_argument(text: str, name: str, value: str) -> str:
    """The root with an argument of its modules `region_…` changed."""
    def change(block: re.Match) -> str:
        body = re.sub(rf"\n *{name} *=[^\n]*", "", block[0])
        return body.replace("{\n", f"{{\n  {name} = {value}\n", 1)
    changed = re.sub(r'module "region\w*" \{.*?\n\}', change, text, flags=re.S)
    assert changed != text, f"{name}: nothing to change"
    return changed


def changes(root: Path, what: str, *options: str) -> list[str]:
    """What a plan would do to machines that are there, or what it says if it fails."""
    words = ["terraform", "plan", "-refresh=false", "-out=changes.plan", *options]
    done = subprocess.run(words, cwd=root, capture_output=True, text=True)
    if done.returncode != 0:
        return [f"{what}: {done.stderr}"]
    shown = subprocess.run(["terraform", "show", "-json", "changes.plan"], cwd=root, capture_output=True, check=True)
    machines = [c for c in json.loads(shown.stdout)["resource_changes"] if c["type"] in MACHINE]
    assert machines, "the plan has no machines"
    unharmed = (["no-op"], ["create"])
    return [f"{what}: {c['address']}: {c['change']['actions']}" for c in machines if c["change"]["actions"] not in unharmed]


def main(root: Path, package: Path) -> None:
    region = root.parent.parent / "modules/region"
    settings = {**SETTINGS, "package": f'"{package}"'}
    declared = set(re.findall(r'^variable "(\w+)"', (region / "variables.tf").read_text(), flags=re.M)) - WIRING
    assert declared == set(settings), f"without another value here, or no variable: {declared ^ set(settings)}"
    file = root / "main.tf"
    script = region / "node/prepare"
    original, original_script = file.read_text(), script.read_text()

    def planned(names: list[str]) -> list[str]:
        text = original
        needed = ["load_balancer"] if names in (["redis"], ["memcached"]) else []
        for name in names + needed:
            text = with_argument(text, name, settings[name])
        file.write_text(text)
        return changes(root, ", ".join(names) or "user data")

    script.write_text(original_script + "# other user data\n")
    wrong = planned(list(settings))  # all at once takes a ninth of the time; if it fails, each alone says which one it is
    if wrong:
        wrong = planned([])
        script.write_text(original_script)
        wrong += [line for name in settings for line in planned([name])]
    script.write_text(original_script)
    more = original.replace("zones = { a = 1 }", "zones = { a = 2, b = 1 }")
    assert more != original, "the map has no zones to change"
    file.write_text(more)
    wrong += changes(root, "more nodes", "-replace=module.plan.terraform_data.topology")
    file.write_text(original)
    if wrong:
        sys.exit("\n".join(wrong))
    print(f"{len(settings)} variables, the user data and more nodes change no machine")


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve())
