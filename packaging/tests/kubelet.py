"""Replaces the kubelets and cluster DNS: runs the scheduled pods of a namespace from their specs.

It does not apply resource limits or seccomp profiles, and does not restart containers.
"""

import threading

from containers import Container
from control_plane import PORT, ApiError
from network import BRIDGE, request
from volumes import Volumes

POLL_INTERVAL = 1


class Kubelet(threading.Thread):
    def __init__(self, api, namespace, image, network):
        super().__init__(daemon=True)
        self.api, self.namespace, self.image, self.network = api, namespace, image, network
        self.prefix = f"/api/v1/namespaces/{namespace}"
        self.volumes = Volumes(api, self.prefix)
        self.pods = []  # all that ever started, oldest first
        self.held = set()  # names of pods that must not start yet
        self.readiness = []  # (name, is_ready) for every change
        self.stopping = threading.Event()

    def run(self):
        while not self.stopping.wait(POLL_INTERVAL):
            listed = self.api.items(f"{self.prefix}/pods?fieldSelector=spec.nodeName!=")
            new = {pod["metadata"]["uid"]: pod for pod in listed}
            for pod in self.pods:
                manifest = new.pop(pod.uid, None)
                if not manifest or "deletionTimestamp" in manifest["metadata"]:
                    pod.deleted.set()
            for manifest in new.values():
                if manifest["metadata"]["name"] not in self.held:
                    self.pods.append(Pod(self, manifest))
                    self.pods[-1].start()
            self.network.publish(self.dns_records())

    def dns_records(self):
        """Without kube-proxy, every Service resolves to its ready endpoints."""
        path = f"/apis/discovery.k8s.io/v1/namespaces/{self.namespace}/endpointslices"
        for item in self.api.items(path):
            service = item["metadata"]["labels"]["kubernetes.io/service-name"]
            domain = f"{service}.{self.namespace}.svc.cluster.local"
            for endpoint in item["endpoints"] or []:
                if endpoint["conditions"]["ready"]:
                    yield f"{domain} {service}", endpoint["addresses"][0]
                    if "hostname" in endpoint:
                        yield f"{endpoint['hostname']}.{domain}", endpoint["addresses"][0]

    def latest(self, prefix):
        started = (pod for pod in reversed(self.pods) if pod.container)
        return next((pod for pod in started if pod.name.startswith(prefix)), None)

    def stop(self):
        self.stopping.set()
        self.join()
        for pod in self.pods:
            pod.kill()
        for pod in self.pods:
            pod.join()


class Pod(threading.Thread):
    def __init__(self, kubelet, manifest):
        super().__init__(daemon=True, name=manifest["metadata"]["name"])
        self.kubelet, self.spec, self.uid = kubelet, manifest["spec"], manifest["metadata"]["uid"]
        self.grace = self.spec["terminationGracePeriodSeconds"]
        self.address = kubelet.network.attach()
        self.container, self.is_ready = None, False
        self.has_started = False
        self.deleted = threading.Event()

    def kill(self):
        self.grace = 0
        self.deleted.set()

    def run(self):
        prepare = self.kubelet.volumes.prepare
        volumes = {volume["name"]: prepare(volume, self.spec) for volume in self.spec["volumes"]}
        if all(self.launch(c, volumes).wait() == 0 for c in self.spec.get("initContainers", [])):
            (spec,) = self.spec["containers"]
            self.launch(spec, volumes)
            self.supervise(spec)
        self.deleted.wait()
        self.kubelet.network.detach(self.address)
        self.call("DELETE", "", {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})

    def launch(self, spec, volumes):
        fields = {"metadata.name": self.name, "status.podIP": self.address}
        env = {"KUBERNETES_SERVICE_HOST": BRIDGE, "KUBERNETES_SERVICE_PORT": str(PORT)}
        for entry in spec.get("env", []):
            source = entry.get("valueFrom", {})
            if reference := source.get("configMapKeyRef"):
                path = f"{self.kubelet.prefix}/configmaps/{reference['name']}"
                data = self.kubelet.api.call("GET", path)["data"]
                if reference["key"] in data or not reference.get("optional"):
                    env[entry["name"]] = data[reference["key"]]
                continue
            env[entry["name"]] = (
                fields[source["fieldRef"]["fieldPath"]] if source else entry["value"]
            )
        text = " ".join([*spec.get("command", []), *spec.get("args", []), *env.values()])
        expanded = ["$$", *(f"$({name})" for name in env)]
        assert not any(word in text for word in expanded), "a kubelet would expand this command"
        mounts = [
            (volumes[mount["name"]], mount["mountPath"], "ro" if mount.get("readOnly") else "rw")
            for mount in spec["volumeMounts"]
        ]
        user = "{runAsUser}:{runAsGroup}".format(**self.spec["securityContext"])
        read_only = spec["securityContext"]["readOnlyRootFilesystem"]
        image, network = self.kubelet.image, self.kubelet.network
        container = Container(image, network, self.address, mounts, env, user, read_only)
        self.container = container.start(spec.get("args"), spec.get("command"))
        return container

    def supervise(self, spec):
        self.report(spec, "Running", {"running": {}})
        while not self.deleted.wait(POLL_INTERVAL) and self.container.is_running():
            had_started = self.has_started
            self.has_started = had_started or all(
                self.probe(spec, kind) for kind in ("startupProbe", "livenessProbe")
            )
            is_ready = self.has_started and self.probe(spec, "readinessProbe")
            if self.set_ready(is_ready) or self.has_started != had_started:
                self.report(spec, "Running", {"running": {}})
        if self.grace and "lifecycle" in spec:
            self.container.run(*spec["lifecycle"]["preStop"]["exec"]["command"])
        self.has_started = False
        self.set_ready(False)
        code = self.container.stop(self.grace)
        phase = "Failed" if code else "Succeeded"
        if self.spec["restartPolicy"] == "Always":
            phase = "Running"
        self.report(spec, phase, {"terminated": {"exitCode": code}})

    def probe(self, spec, kind):
        if kind not in spec:
            return True
        if "exec" in spec[kind]:
            return self.container.attempt(*spec[kind]["exec"]["command"]).returncode == 0
        get = spec[kind]["httpGet"]
        (port,) = [port["containerPort"] for port in spec["ports"] if port["name"] == get["port"]]
        return request(self.address, port, get["path"])[0] == 200

    def set_ready(self, is_ready):
        changed, self.is_ready = is_ready != self.is_ready, is_ready
        if changed:
            self.kubelet.readiness.append((self.name, is_ready))
        return changed

    def report(self, spec, phase, state):
        probes = {"started": self.has_started, "ready": self.is_ready}
        status = {
            "phase": phase,
            "podIP": self.address,
            "podIPs": [{"ip": self.address}],
            "conditions": [{"type": "Ready", "status": str(self.is_ready)}],
            "containerStatuses": [{"name": spec["name"], "state": state, **probes}],
        }
        self.call("PATCH", "/status", {"metadata": {"uid": self.uid}, "status": status})

    def call(self, method, suffix, body):
        try:
            self.kubelet.api.call(method, f"{self.kubelet.prefix}/pods/{self.name}{suffix}", body)
        except ApiError as error:
            # The pod may be gone or replaced already.
            if error.status not in (404, 409) and "metadata.uid" not in str(error):
                raise
