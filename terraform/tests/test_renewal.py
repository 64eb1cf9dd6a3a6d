"""Certificates on their way from `fill-secrets` to a running machine, with stand-ins for the tools."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]
# Secrets and objects are files in the working directory.
AWS = """case $2 in
describe-secret) [ -f "$6" ] && echo '{"VersionIdsToStages": {"1": []}}' || echo {} ;;
put-secret-value) cat >"$6" ;;
get-secret-value) base64 "$6" ;;
cp) case $7 in s3:*) ;; *) cp "$6" "$7" ;; esac ;;
invoke) cp "$6" "$7" ;;
esac"""
SHARED = {"secret": "shared", "files": ["gateway.crt"], "gateway": None}
NODES = {"eu-1": {"dc": "eu", "region": "r", "secret": "own", "shared": SHARED}}
INSTALLED = Path("etc/certs")


def write_ca(*roots: str) -> None:
    blocks = (f"-----BEGIN CERTIFICATE-----\n{root}\n-----END CERTIFICATE-----\n" for root in roots)
    Path("certs/ca.crt").write_text("".join(blocks))


def fill(content: str, *options: str) -> int:
    for name in ("eu-1.crt", "eu-1.key", "gateway.crt", "node-ca.crt"):
        Path("certs", name).write_text(content)
    return subprocess.call([sys.executable, ROOT / "scripts/fill-secrets", *options])


def refresh(source: str = "SECRET=own") -> int:
    Path("etc/machine.env").write_text(f"REGION=r SHARED_SECRET=shared {source}\n")
    return subprocess.call([ROOT / "modules/region/node/refresh", "etc"])


def renewed() -> set[str]:
    return {path.name for path in INSTALLED.iterdir() if path.read_text() == "new"}


@pytest.fixture(autouse=True)
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    outputs = json.dumps({"topology": {"value": 'cluster = "shop"'}, "nodes": {"value": NODES}})
    for tool, script in {"aws": AWS, "terraform": f"echo '{outputs}'", "chown": ":"}.items():
        Path(tool).write_text(f"#!/bin/sh\n{script}\n")
        Path(tool).chmod(0o755)
    INSTALLED.mkdir(parents=True)
    Path("certs").mkdir()
    write_ca("first")
    assert fill("old") == 0 and refresh() == 0


def test_a_fixed_node_gets_only_the_changed_files() -> None:
    unchanged = (INSTALLED / "ca.crt").stat().st_ino
    assert fill("new") == 0 and refresh() == 0
    assert renewed() == {"node.crt", "node.key", "node-ca.crt", "gateway.crt"}
    assert (INSTALLED / "node.key").stat().st_mode & 0o777 == 0o600
    assert (INSTALLED / "ca.crt").stat().st_ino == unchanged
    assert sorted(os.listdir("etc")) == ["certs", "machine.env"]


def test_an_autoscaled_server_gets_the_roots_and_the_gateway_certificate() -> None:
    assert fill("new") == 0 and refresh("TRUST=certs") == 0
    assert renewed() == {"node-ca.crt", "gateway.crt"}


def test_a_damaged_secret_changes_none_of_its_files() -> None:
    assert fill("new") == 0
    archive = Path("own").read_bytes()
    Path("own").write_bytes(archive[: archive.rindex(b"new")])
    assert refresh() != 0
    assert renewed() == {"gateway.crt"}


def test_another_ca_needs_a_rotation_or_consent() -> None:
    write_ca("second")
    assert fill("new") != 0 and fill("new", "--certs=mistyped") != 0
    assert refresh() == 0 and not renewed()
    for roots in (["first", "second"], ["second"]):
        write_ca(*roots)
        assert fill("new") == 0
    write_ca("third")
    assert fill("new", "--replace-ca") == 0


def test_the_root_of_a_rebuilt_signer_replaces_the_old_one() -> None:
    outputs = json.loads(subprocess.check_output("terraform"))
    outputs["elastic"] = {"value": [{"dc": "eu", "region": "r", "signer": "signer", "bucket": "b"}]}
    Path("terraform").write_text(f"#!/bin/sh\necho '{json.dumps(outputs)}'\n")
    for root in ("first", "rebuilt"):
        Path("signer").write_text(json.dumps({"root": root}))
        assert fill("old") == 0 and refresh() == 0
        assert (INSTALLED / "node-ca.crt").read_text() == root
