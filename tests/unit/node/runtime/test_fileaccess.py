"""The container option `files` changes only a container's own copies."""

from steersman.types import Pod
from steersman_common.kubelet.volumemounts import resolve_mounts
from steersman_common.pods.containeroptions import FileAccess
from steersman_node.runtime.containers import fileaccess
from steersman_node.runtime.interface import Mount

VOLUMES = [
    {"name": "secret", "secret": {"secretName": "s"}},
    {"name": "host", "hostPath": {"path": "/etc"}},
    {"name": "claim", "persistentVolumeClaim": {"claimName": "c"}},
]
MOUNTS = [
    {"name": "secret", "mountPath": "/copy", "subPath": "content"},
    {"name": "secret", "mountPath": "/whole"},
    {"name": "host", "mountPath": "/copy/host", "subPath": "ssl"},
    {"name": "claim", "mountPath": "/data", "subPath": "db"},
]


def test_only_the_sub_path_of_a_config_map_or_secret_is_changed():
    pod = Pod.from_dict({"spec": {"volumes": VOLUMES, "containers": [{"name": "a", "volumeMounts": MOUNTS}]}})
    resolved = resolve_mounts(pod, pod.spec.containers[0], {})
    mounts = [Mount(f"/node{mount.destination}", mount.destination) for mount in resolved]
    paths = ("/copy", "/copy/key", "/copy/../etc/passwd", "/copy/host/key", "/whole/key", "/data", "/bin/sh")
    changed = fileaccess.on_node(dict.fromkeys(paths, FileAccess(0o600)), resolved, mounts)
    assert [path for path, _ in changed] == ["/node/copy", "/node/copy/key"]
