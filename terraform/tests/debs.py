"""Builds small Debian packages with chosen control fields."""

import subprocess


def build(folder, architecture="all", glibc="2.28", compression="gzip"):
    root = folder / f"atoll-{architecture}-{glibc}"
    (root / "DEBIAN").mkdir(parents=True)
    (root / "DEBIAN/control").write_text(
        f"Package: atoll\nVersion: 1\nArchitecture: {architecture}\nDepends: libc6 (>= {glibc})\n"
        "Maintainer: Test <test@example.com>\nDescription: test\n"
    )
    (root / "usr/bin").mkdir(parents=True)
    (root / "usr/bin/atoll").touch(0o755)
    subprocess.run(["dpkg-deb", f"-Z{compression}", "--build", root], check=True)
    return folder / f"{root.name}.deb"
