"""Runs the services of a Compose file, as `docker-compose config` resolves them."""

import graphlib
import json
import os
from pathlib import Path

import images
from support import require, run, scratch


class Project:
    def __init__(self, container, network, files, **variables):
        require("docker-compose")
        command = ["docker-compose", *(f"--file={file}" for file in files), "config"]
        env = {"PATH": os.environ["PATH"], **variables}
        project = json.loads(run(*command, "--format=json", env=env))
        self.create, self.network = container, network
        self.services = project["services"]
        self.volumes = {name: scratch() for name in project["volumes"]}
        self.containers = {}

    def up(self):
        """Like `up --wait`, with new containers. A service waits only for its `depends_on`."""
        self.containers = {}
        needs = {name: service.get("depends_on", {}) for name, service in self.services.items()}
        for name in graphlib.TopologicalSorter(needs).static_order():
            for other, dependency in needs[name].items():
                self.wait(other, dependency["condition"])
            self.containers[name] = self.start(self.services[name])
            self.network.publish((host, each.address) for host, each in self.containers.items())
        for name, service in self.services.items():
            if "healthcheck" in service:
                self.wait(name, "service_healthy")
        return self.containers

    def wait(self, name, condition):
        container = self.containers[name]
        if condition == "service_healthy":
            container.wait_until_succeeds(*self.services[name]["healthcheck"]["test"][1:])
        else:
            assert condition == "service_completed_successfully", condition
            assert container.wait() == 0, container.log()

    def start(self, service):
        image = Path(service["build"]["context"]).name if "build" in service else "current"
        created = self.create(
            images.load(image),
            mounts=map(self.mount, service.get("volumes", [])),
            env=service.get("environment", {}),
            user=service.get("user"),
            read_only=service.get("read_only", False),
        )
        created.groups = service.get("group_add", [])
        created.capabilities = [f"-{name}" for name in service.get("cap_drop", [])]
        created.capabilities += [f"+{name}" for name in service.get("cap_add", [])]
        return created.start(service.get("command"), service.get("entrypoint"))

    def mount(self, volume):
        mode = "ro" if volume.get("read_only") else "volume"
        return self.volumes[volume["source"]], volume["target"], mode
