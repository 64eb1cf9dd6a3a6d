"""Reads the control fields of a Debian package, also on systems without dpkg."""

import email
import io
import shutil
import subprocess
import tarfile
from pathlib import Path

AR_MAGIC = b"!<arch>\n"
AR_HEADER_BYTES = 60


def control_fields(package: Path) -> dict[str, str]:
    """Raises `ValueError` if the file is not a readable package."""
    try:
        return dict(email.message_from_bytes(control_file(package)).items())
    except (OSError, EOFError, tarfile.TarError, subprocess.CalledProcessError) as error:
        raise ValueError(str(error)) from error


def control_file(package: Path) -> bytes:
    name, content = control_archive(package)
    if name.endswith(b".zst"):
        if not shutil.which("dpkg-deb"):
            raise ValueError("reading its zstd compression requires dpkg-deb")
        return subprocess.check_output(["dpkg-deb", "--field", package])
    with tarfile.open(fileobj=io.BytesIO(content)) as archive:
        for member in archive:
            if Path(member.name).name == "control" and (file := archive.extractfile(member)):
                return file.read()
    raise ValueError("it has no control file")


def control_archive(package: Path) -> tuple[bytes, bytes]:
    with package.open("rb") as file:
        if file.read(len(AR_MAGIC)) != AR_MAGIC:
            raise ValueError("it is not a Debian package")
        while len(header := file.read(AR_HEADER_BYTES)) == AR_HEADER_BYTES:
            name, size = header[:16].rstrip(b"/ "), int(header[48:58])
            if name.startswith(b"control.tar"):
                return name, file.read(size)
            file.seek(size + size % 2, io.SEEK_CUR)
    raise ValueError("it has no control archive")
