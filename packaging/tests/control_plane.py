"""A real Kubernetes control plane: etcd, the API server, the controllers and the scheduler."""

import http.client
import json
import os
import secrets
import ssl
import subprocess

from network import BRIDGE
from support import require, run, scratch, wait_for

PORT = 6443
CONTROLLERS = (
    "statefulset,job,deployment,replicaset,disruption,endpointslice,garbagecollector,"
    "serviceaccount,persistentvolume-binder,pvc-protection"
)


class ApiError(Exception):
    def __init__(self, status, body):
        super().__init__(f"{status}: {body}")
        self.status = status


class ControlPlane:
    def __init__(self):
        require("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler")
        require("kubectl", "helm", "openssl")
        self.directory, self.processes, self.token = scratch(), [], secrets.token_hex()
        self.ca = self.directory / "server.crt"
        certify = f"""openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes
            -subj /CN=api -addext subjectAltName=IP:{BRIDGE} -keyout server.key -out server.crt"""
        run(*certify.split(), cwd=self.directory)
        self.tls = ssl.create_default_context(cafile=self.ca)
        (self.directory / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")

    def start(self):
        self.spawn("etcd --data-dir=etcd --unsafe-no-fsync")
        self.spawn(f"""kube-apiserver --etcd-servers=http://127.0.0.1:2379 --secure-port={PORT}
            --bind-address={BRIDGE} --advertise-address={BRIDGE} --endpoint-reconciler-type=none
            --tls-cert-file=server.crt --tls-private-key-file=server.key
            --service-cluster-ip-range=10.78.0.0/24 --token-auth-file=tokens
            --authorization-mode=RBAC --disable-admission-plugins=TaintNodesByCondition
            --service-account-issuer=test --service-account-key-file=server.crt
            --service-account-signing-key-file=server.key""")
        wait_for("the API server", self.is_ready)
        config = self.environment("default")["KUBECONFIG"]
        common = f"--kubeconfig={config} --leader-elect=false --secure-port=0"
        self.spawn(f"kube-controller-manager {common} --controllers={CONTROLLERS}")
        self.spawn(f"kube-scheduler {common}")

    def spawn(self, line):
        command = line.split()
        with (self.directory / f"{command[0]}.log").open("w") as log:
            process = subprocess.Popen(command, cwd=self.directory, stdout=log, stderr=log)
        self.processes.append(process)

    def is_ready(self):
        for process in self.processes:
            log = self.directory / f"{process.args[0]}.log"
            assert process.poll() is None, log.read_text()[-3000:]
        try:
            return self.call("GET", "/readyz") == "ok"
        except OSError, ApiError:
            return False

    def stop(self):
        for process in self.processes:
            process.kill()
            process.wait()

    def call(self, method, path, body=None):
        kind = "merge-patch+json" if method == "PATCH" else "json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": f"application/{kind}"}
        connection = http.client.HTTPSConnection(BRIDGE, PORT, context=self.tls, timeout=120)
        try:
            connection.request(method, path, body and json.dumps(body), headers)
            response = connection.getresponse()
            text = response.read().decode()
        finally:
            connection.close()
        if response.status >= 300:
            raise ApiError(response.status, text)
        return json.loads(text) if text.startswith("{") else text

    def items(self, path):
        return self.call("GET", path)["items"]

    def create_namespace(self):
        """Returns the name of a new namespace that enforces the restricted profile."""
        labels = {f"pod-security.kubernetes.io/{m}": "restricted" for m in ("enforce", "warn")}
        body = {"metadata": {"generateName": "test-", "labels": labels}}
        name = self.call("POST", "/api/v1/namespaces", body)["metadata"]["name"]
        wait_for(
            "the controllers", lambda: self.items(f"/api/v1/namespaces/{name}/serviceaccounts")
        )
        return name

    def environment(self, namespace):
        """The environment for kubectl and helm, without any of the user's own configuration."""
        cluster = {"server": f"https://{BRIDGE}:{PORT}", "certificate-authority": str(self.ca)}
        context = {"cluster": "test", "user": "test", "namespace": namespace}
        config = {
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": context}],
            "current-context": "test",
        }
        path = self.directory / f"{namespace}.json"
        path.touch(0o600)
        path.write_text(json.dumps(config))
        return {"PATH": os.environ["PATH"], "HOME": str(self.directory), "KUBECONFIG": str(path)}
