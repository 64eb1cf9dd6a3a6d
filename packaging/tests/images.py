"""Builds root file systems: Debian, and images from the instructions of a Containerfile."""

import json
import os
import shlex
import shutil
from pathlib import Path
from string import Template

from support import DIST, PACKAGE, ROOT, attempt, run, scratch, skip

IMAGES = Path(os.environ["ATOLL_IMAGES"])
CACHE = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache")) / "atoll"
EXAMPLE = ROOT / "packaging/example"
RELEASED = "4bece52"
PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
SUITES = {"trixie": "trixie", "stable": "trixie"}
SLIM = "path-exclude /usr/share/doc/*\npath-include /usr/share/doc/*/copyright\n"


def debian(suite, *packages):
    root = CACHE / "-".join(["debian", suite, *packages])
    if not root.exists():
        CACHE.mkdir(parents=True, exist_ok=True)
        draft = root.with_suffix(f".{scratch().name}")
        options = ["--variant=minbase", "--format=directory", "--dpkgopt=force-unsafe-io"]
        run("mmdebstrap", *options, *(f"--include={name}" for name in packages), suite, draft)
        draft.rename(root)
    return root


def overlay(layers, directory):
    for name in ("upper", "work", "root"):
        (directory / name).mkdir(parents=True)
    lower = ":".join(map(str, layers))
    options = f"lowerdir={lower},upperdir={directory}/upper,workdir={directory}/work,volatile"
    run("mount", "-t", "overlay", "-o", options, "overlay", directory / "root")
    return directory / "root"


def instructions(context, **arguments):
    """Yields each instruction except ARG, with the build arguments substituted."""
    declared = {}
    for line in (context / "Containerfile").read_text().replace("\\\n", "").splitlines():
        if not line or line.startswith("#"):
            continue
        instruction, text = line.split(" ", 1)
        if instruction == "ARG":
            name, _, default = text.partition("=")
            declared[name] = arguments.get(name, default)
            continue
        yield instruction, Template(text).safe_substitute(declared)
        if instruction == "FROM":
            # A stage sees an earlier argument only if it declares it again.
            arguments, declared = arguments | declared, {}


def build(context, directory):
    shutil.rmtree(directory, ignore_errors=True)
    architecture = run("dpkg", "--print-architecture")
    (_, parent), *steps = instructions(context, TARGETARCH=architecture)
    base = debian(SUITES[parent.split(":")[1].split("-")[0]])
    root = overlay([base], directory)
    (root / "etc/dpkg/dpkg.cfg.d/docker").write_text(SLIM)
    for name in ("etc/resolv.conf", "etc/hosts"):
        shutil.copy(f"/{name}", root / name)
    image = {"layers": [str(directory / "upper"), str(base)], "CMD": []}
    for instruction, text in steps:
        if instruction == "RUN":
            run("chroot", root, "sh", "-c", text, env={"PATH": PATH})
        elif instruction == "COPY":
            pattern, target = text.split()
            for source in context.glob(pattern):
                shutil.copy(source, root / target.lstrip("/"))
        elif instruction in ("ENTRYPOINT", "CMD"):
            image[instruction] = json.loads(text)
        elif instruction in ("ENV", "LABEL"):
            pairs = (pair.split("=", 1) for pair in shlex.split(text))
            image.setdefault(instruction, {}).update(pairs)
        else:
            assert instruction in ("USER", "VOLUME", "EXPOSE", "STOPSIGNAL"), instruction
            image[instruction] = text
    run("umount", root)
    (directory / "image.json").write_text(json.dumps(image))


def released_context():
    """The current program, with the released maintainer scripts and Containerfile."""
    context, tree = IMAGES / "released-context", scratch()
    context.mkdir(exist_ok=True)
    run("dpkg-deb", "--raw-extract", PACKAGE, tree)
    (tree / "DEBIAN/preinst").unlink()
    files = {f"debian/{name}": tree / "DEBIAN" / name for name in ("postinst", "prerm", "postrm")}
    for source, target in {**files, "Containerfile": context / "Containerfile"}.items():
        target.write_text(run("git", "show", f"{RELEASED}:packaging/{source}", cwd=ROOT) + "\n")
    run("sed", "-i", "s/^Version:.*/Version: 0.0.1/", tree / "DEBIAN/control")
    run("dpkg-deb", "-Znone", "--build", tree, context / "atoll_released.deb")
    return context


def load(name):
    if name == "released" and not (IMAGES / name).exists():
        skip(f"commit {RELEASED} is not in this checkout")
    return json.loads((IMAGES / name / "image.json").read_text())


if __name__ == "__main__":
    debian("bookworm", "systemd")
    for name, context in {"current": DIST, EXAMPLE.name: EXAMPLE}.items():
        if not (IMAGES / name / "image.json").exists():
            build(context, IMAGES / name)
    has_history = attempt("git", "cat-file", "-e", RELEASED, cwd=ROOT).returncode == 0
    if has_history and not (IMAGES / "released/image.json").exists():
        build(released_context(), IMAGES / "released")
