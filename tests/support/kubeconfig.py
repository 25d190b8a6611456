"""Kubeconfigs for members that a test has started."""

import json
from pathlib import Path


def write_kubeconfig(path: Path, server: str, directory: Path, user: str = "admin", namespace: str = "") -> Path:
    """Write and return `path`. `directory` holds ca/ca.crt, and the user's certificate and key."""
    entries = {
        "cluster": {"server": server, "certificate-authority": f"{directory}/ca/ca.crt"},
        "user": {"client-certificate": f"{directory}/{user}.crt", "client-key": f"{directory}/{user}.key"},
        "context": {"cluster": "test", "user": "test"} | ({"namespace": namespace} if namespace else {}),
    }
    lists = {f"{kind}s": [{"name": "test", kind: entry}] for kind, entry in entries.items()}
    path.write_text(json.dumps({"apiVersion": "v1", "kind": "Config", "current-context": "test", **lists}))
    return path
