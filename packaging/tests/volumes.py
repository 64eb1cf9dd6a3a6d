"""A pod's volumes, with the owners and modes that a kubelet gives them for an fsGroup."""

import base64

from support import run, scratch


class Volumes:
    def __init__(self, api, prefix):
        self.api, self.prefix, self.disks = api, prefix, scratch()

    def prepare(self, volume, spec):
        directory, access = scratch(), "g+rX"
        if source := volume.get("persistentVolumeClaim"):
            claim = self.get(f"persistentvolumeclaims/{source['claimName']}")
            directory, access = self.disks / claim["metadata"]["uid"], "g+rwX"
            (directory / "lost+found").mkdir(parents=True, exist_ok=True)
        elif source := volume.get("secret"):
            data = self.get(f"secrets/{source['secretName']}")["data"]
            files = {name: base64.b64decode(text).decode() for name, text in data.items()}
            project(directory, files, source["defaultMode"])
        elif source := volume.get("configMap"):
            files = self.get(f"configmaps/{source['name']}")["data"]
            project(directory, files, source["defaultMode"])
        elif volume["name"].startswith("kube-api-access"):
            path = f"{self.prefix}/serviceaccounts/{spec['serviceAccountName']}/token"
            token = self.api.call("POST", path, {"spec": {}})["status"]["token"]
            project(directory, {"token": token, "ca.crt": self.api.ca.read_text()}, 0o640)
        else:
            assert "emptyDir" in volume, volume
            access = "a+rwX"
        run("chgrp", "-R", str(spec["securityContext"]["fsGroup"]), directory)
        run("chmod", "-R", access, directory)
        return directory

    def get(self, path):
        return self.api.call("GET", f"{self.prefix}/{path}")


def project(directory, files, mode):
    (directory / "..data").mkdir()
    for name, text in files.items():
        (directory / name).symlink_to(f"..data/{name}")
        (directory / name).write_text(text)
        (directory / name).chmod(mode)
