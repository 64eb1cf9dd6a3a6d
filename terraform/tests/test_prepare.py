"""`node/prepare` in a Debian 12 container: which disks it formats, and a failed installation."""

import hashlib
import os
import random
import subprocess
from pathlib import Path

import boto3
import debs
import machines
import pytest

NODE = Path(__file__).parents[1] / "modules/region/node"
MIB = 1 << 20
DISK_MIB = 160  # two ext4 block groups, so there is a backup superblock at 128 MiB
noise = random.Random(1).randbytes


def prepare(folder, variables, *options, runs=1):
    """Returns the output. The container is not booted, so mounting the disk always fails."""
    (folder / "machine.env").write_text(f"NODE=eu-a-1 REGION=eu-west-1 {variables}\n")
    command = [
        *[
            "systemd-nspawn",
            "--quiet",
            "--volatile=overlay",
            "--register=no",
            "--keep-unit",
            "--pipe",
        ],
        f"--directory={os.environ['ATOLL_IMAGE']}",
        f"--bind-ro={NODE}:/usr/local/lib/atoll",
        f"--bind-ro={folder}:/etc/atoll",
        *options,
        *["sh", "-c", "/usr/local/lib/atoll/prepare 2>&1;" * runs],
    ]
    environment = {**os.environ, "SYSTEMD_NSPAWN_UNIFIED_HIERARCHY": "1"}
    return subprocess.run(
        command, input="", stdout=subprocess.PIPE, text=True, env=environment, check=False
    ).stdout


def prepare_disk(disk):
    device = machines.command("losetup", "--find", "--show", disk).strip()
    try:
        by_id = "/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_vol1"
        return prepare(disk.parent, "DISK=vol-1", f"--bind={device}:{by_id}")
    finally:
        machines.command("losetup", "--detach", device)


def overwrite(disk, offset, content):
    with disk.open("r+b") as file:
        file.seek(offset)
        file.write(content)


def assert_untouched(disk):
    before = hashlib.sha256(disk.read_bytes()).digest()
    output = prepare_disk(disk)
    assert hashlib.sha256(disk.read_bytes()).digest() == before
    assert "is not blank" in output


@pytest.fixture(params=[bytes, noise], ids=["zeros", "random"])
def fill(request):
    return request.param


@pytest.fixture
def disk(tmp_path, fill):
    path = tmp_path / "disk"
    path.write_bytes(fill(MIB) * DISK_MIB)
    yield path
    path.unlink()


def test_a_new_disk_is_formatted(disk, fill):
    if fill is noise:  # one random disk in 65536 has ext4's magic number
        overwrite(disk, 1080, b"\x53\xef")
    assert "formatting" in prepare_disk(disk)
    machines.command("e2fsck", "-fn", disk)


@pytest.mark.parametrize(
    "lost_mib",
    [[], [0], range(127), [0, 128]],
    ids=["intact", "first superblock", "first block group", "all superblocks"],
)
def test_a_file_system_is_never_formatted(disk, fill, lost_mib):
    files = disk.parent / "files"
    files.mkdir()
    (files / "table").write_bytes(noise(MIB))
    machines.command("mkfs.ext4", "-q", "-b4096", "-Enodiscard", "-d", files, disk)
    for mib in lost_mib:
        overwrite(disk, mib * MIB, fill(MIB))
    assert_untouched(disk)


def test_data_without_a_file_system_is_never_formatted(disk):
    overwrite(disk, 100 * MIB, b"key=value\n" * 1000)
    assert_untouched(disk)


def test_a_package_that_was_only_unpacked_is_installed_again(cloud, tmp_path):
    package = debs.build(tmp_path, glibc="2.39").read_bytes()
    s3 = boto3.client("s3", region_name="us-east-1")
    s3.create_bucket(Bucket="packages")
    s3.put_object(Bucket="packages", Key="atoll.deb", Body=package)
    aws = tmp_path / "aws"
    aws.write_text(machines.AWS.format(url=os.environ["MOCK_URL"]))
    aws.chmod(0o755)
    checksum = hashlib.sha256(package).hexdigest()
    variables = f"PACKAGE=s3://packages/atoll.deb PACKAGE_SHA256={checksum}"
    output = prepare(tmp_path, variables, f"--bind-ro={aws}:/usr/local/bin/aws", runs=2)
    assert output.count("the package cannot be installed") == 2, output
    assert "glibc 2.36" in output
