"""Configures the nodes of an online lab to pull images with the HTTP proxy and registry logins of the lab's user."""

from __future__ import annotations

import json
import shlex
import sys
from pathlib import Path
from typing import Final

from steersman._files import write_atomically
from steersman_cli.machine.invoker import TRUST_VARIABLES, Invoker
from steersman_lab.topology import Topology
from steersman_lab.uplink import credential_provider
from steersman_lab.uplink import httpproxy as proxy

IMAGE_CACHE: Final = Path("/var/cache/steersman/images")  # shared by all labs of the machine
SOCKET_DIRECTORY: Final = "/run/lab-uplink"  # where a node sees the directory of the daemon's socket
PROVIDER: Final = "docker-login"
PROVIDER_API: Final = "credentialprovider.kubelet.k8s.io/v1"
FLAGS: Final = (
    *("--image-cache", str(IMAGE_CACHE)),
    *("--image-credential-provider-config", "/etc/steersman/credential-providers.json"),
    *("--image-credential-provider-bin-dir", "/etc/steersman/credential-providers"),
)


def save_environment(topology: Topology, invoker: Invoker) -> None:
    """Record the proxy and CA variables that the lab starts with, for every node that boots while it runs."""
    variables = proxy.variables(invoker.environment) | invoker.select(*TRUST_VARIABLES)
    write_atomically(_environment_file(topology), json.dumps(variables), 0o600)  # a proxy's URL may hold a password


def environment(topology: Topology) -> dict[str, str]:
    """The variables that `save_environment` recorded."""
    return json.loads(_environment_file(topology).read_text())


def _environment_file(topology: Topology) -> Path:
    return topology.directory / "node-environment.json"


def configure(topology: Topology, etc: Path) -> None:
    """Write the credential provider and its configuration into a node's /etc/steersman."""
    IMAGE_CACHE.mkdir(parents=True, exist_ok=True, mode=0o700)  # it holds private images, too
    provider = {"name": PROVIDER, "apiVersion": PROVIDER_API, "matchImages": ["**"], "defaultCacheDuration": "0s"}
    config = {"apiVersion": "kubelet.config.k8s.io/v1", "kind": "CredentialProviderConfig", "providers": [provider]}
    write_atomically(etc / "credential-providers.json", json.dumps(config))
    socket = f"{SOCKET_DIRECTORY}/{topology.login_socket.name}"
    command = shlex.join([sys.executable, "-I", "-S", "-B", credential_provider.__file__, socket])
    (etc / "credential-providers").mkdir(exist_ok=True)
    write_atomically(etc / "credential-providers" / PROVIDER, f"#!/bin/sh\nexec {command}\n", 0o755)
