"""Runs an image as an engine would: as process 1, with its own root, user and network."""

import contextlib
import os
import signal
import subprocess
from pathlib import Path

from images import PATH, overlay
from support import TIMEOUT, attempt, output, run, scratch, wait_for


class Container:
    def __init__(self, image, network, address=None, mounts=(), env=(), user=None, read_only=False):
        """Each mount is (source, target, mode). Mode `volume` is a named volume of Docker."""
        self.image, self.address = image, address or network.attach()
        self.root = overlay(image["layers"], scratch())
        self.log_path = self.root.parent / "log"
        self.process = None
        self.groups = []
        self.capabilities = []  # changes of the bounding set, such as -ALL and +CHOWN
        (self.root / "etc/resolv.conf").write_text("nameserver 127.0.0.1\n")
        (self.root / "etc/host.conf").write_text("multi on\n")
        (self.root / "etc/hosts").touch()
        for source, target, mode in [(network.hosts, "/etc/hosts", "ro"), *mounts]:
            self.mount(source, target, mode)
        if read_only:
            run("mount", "-o", "remount,bind,ro", self.root)
        name, _, group = (user or image["USER"]).partition(":")
        accounts = [line.split(":") for line in (self.root / "etc/passwd").read_text().splitlines()]
        known = ((a[2], group or a[3], a[5]) for a in accounts if name in (a[0], a[2]))
        self.uid, self.gid, home = next(known, (name, group, "/"))
        self.env = {"PATH": PATH, "HOME": home, **image.get("ENV", {}), **dict(env)}

    def mount(self, source, target, mode):
        # /var/run is an absolute symbolic link, which would lead out of the root.
        path = self.root / target.replace("/var/run/", "/run/").lstrip("/")
        if not path.exists():
            path.mkdir(parents=True)
        elif mode == "volume" and not any(source.iterdir()):
            run("cp", "--archive", f"{path}/.", source)
        run("mount", "--bind", "-o", "ro" if mode == "ro" else "rw", source, path)

    def enter(self, command):
        namespaces = f"nsenter --net=/run/netns/{self.address} unshare --pid --fork --mount-proc"
        user = f"setpriv --no-new-privs --reuid={self.uid} --regid={self.gid}"
        user += f" --groups={','.join(self.groups)}" if self.groups else " --clear-groups"
        if self.capabilities:
            user += f" --bounding-set={','.join(self.capabilities).lower()}"
        return [*namespaces.split(), f"--root={self.root}", *user.split(), *command]

    def start(self, arguments=None, entrypoint=None):
        default = [] if entrypoint else self.image["CMD"]
        command = self.enter([*(entrypoint or self.image["ENTRYPOINT"]), *(arguments or default)])
        with self.log_path.open("a") as log:
            self.process = subprocess.Popen(
                command, env=self.env, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        return self

    def attempt(self, *command, **options):
        return attempt(*self.enter(command), env=self.env, **options)

    def run(self, *command, **options):
        return output(self.attempt(*command, **options))

    def wait_until_succeeds(self, *command):
        def succeeds():
            assert self.is_running(), self.log()
            return self.attempt(*command).returncode == 0

        wait_for(command, succeeds)

    def log(self):
        return self.log_path.read_text()

    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def wait(self):
        return self.process.wait(TIMEOUT)

    def send(self, number):
        def sent():
            pid = self.process.pid
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
                    os.kill(int(child), number)
                    return True

        wait_for("process 1", lambda: not self.is_running() or sent())

    def stop(self, grace=120):
        if grace:
            self.send(signal.SIGTERM)
            with contextlib.suppress(subprocess.TimeoutExpired):
                return self.process.wait(grace)
        self.send(signal.SIGKILL)
        return self.wait()
