"""The build backend: maturin's, with third-party licences, an audited tag and a usable sdist."""

import gzip
import importlib
import io
import re
import subprocess
import tarfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

# Installed only in the build environment.
maturin = importlib.import_module("maturin")


def __getattr__(hook: str) -> Any:
    return getattr(maturin, hook)


def prepare_metadata_for_build_wheel(
    metadata_directory: str, config_settings: Mapping[str, Any] | None = None
) -> str:
    write_notices()
    return str(maturin.prepare_metadata_for_build_wheel(metadata_directory, config_settings))


def build_wheel(
    wheel_directory: str,
    config_settings: Mapping[str, Any] | None = None,
    metadata_directory: str | None = None,
) -> str:
    write_notices()
    # Under pip, maturin defaults to the tag `linux`, which installs with any C library. Without a
    # value, this option selects the oldest manylinux or musllinux that the library runs on.
    arguments = [*maturin.get_maturin_pep517_args(config_settings), "--compatibility"]
    settings = {"maturin.build-args": arguments}
    return str(maturin.build_wheel(wheel_directory, settings, metadata_directory))


def build_sdist(sdist_directory: str, config_settings: Mapping[str, Any] | None = None) -> str:
    write_notices()
    name = str(maturin.build_sdist(sdist_directory, config_settings))
    repair_sdist(Path(sdist_directory, name))
    return name


def repair_sdist(path: Path) -> None:
    """Makes maturin's archive independent of the repository."""
    root = path.name.removesuffix(".tar.gz")
    repaired = io.BytesIO()
    with tarfile.open(path) as source, tarfile.open(fileobj=repaired, mode="w") as target:
        for member in source.getmembers():
            content = source.extractfile(member)
            if content is not None and member.name == f"{root}/Cargo.toml":
                manifest = virtual_manifest(content.read().decode()).encode()
                content, member.size = io.BytesIO(manifest), len(manifest)
            # maturin moves pyproject.toml to the root, and `backend-path` is relative to it.
            member.name = member.name.replace("/bindings/python/backend/", "/backend/")
            target.addfile(member, content)
    path.write_bytes(gzip.compress(repaired.getvalue(), mtime=0))


def virtual_manifest(manifest: str) -> str:
    """Keeps the tables that crates inherit from. The sdist lacks the root package's sources."""
    tables = re.split(r"^(?=\[)", manifest, flags=re.MULTILINE)
    inherited = "".join(table for table in tables if table.startswith("[workspace."))
    return f'[workspace]\nresolver = "3"\nmembers = ["crates/*"]\n\n{inherited}'


def write_notices() -> None:
    # An sdist already has the notices, and lacks the program that writes them.
    if Path("PKG-INFO").exists():
        return
    try:
        subprocess.run(["cargo", "xtask", "wheel-notices"], cwd="../..", check=True)
    except FileNotFoundError:
        raise SystemExit("error: building atoll needs cargo in the PATH; install Rust") from None
