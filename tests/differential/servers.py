"""Starts Kubernetes' control plane and a member, on the loopback interface of a network namespace with no way out."""

from __future__ import annotations

import asyncio
import os
import subprocess
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import ExitStack, asynccontextmanager, closing, contextmanager, suppress
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.ec import SECP256R1, generate_private_key
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from steersman.clock import SystemClock
from steersman_control.ca import files
from tests.differential.engine.client import Cluster
from tests.integration.processes import MemberProcess
from tests.integration.served import InProcessCluster, Rest
from tests.support.closednetwork import enter_closed_network  # noqa: F401 (for scripts that start these servers)
from tests.support.kubeconfig import write_kubeconfig

ETCD = "http://127.0.0.1:2379"
KUBERNETES_PORT = 16443
SERVICE_CIDR = "10.96.0.0/16"
START_TIMEOUT_S = 300
AUTOSCALER_PERIOD = "1s"  # shorter than the time for which a cluster must be quiet
MEMBER = "control-1"
FEATURE_GATES = (
    # Off in 1.34, but part of the API that Steersman serves.
    "ContainerRestartRules=true",
    "ContainerStopSignals=true",
    "DRAConsumableCapacity=true",
    "DeploymentReplicaSetTerminatingReplicas=true",
    "EnvFiles=true",
    "HPAConfigurableTolerance=true",
    "HPAScaleToZero=true",
    "HostnameOverride=true",
    "ImageVolume=true",
    "MaxUnavailableStatefulSet=true",
    "MutableCSINodeAllocatableCount=true",
    "RelaxedServiceNameValidation=true",
    "StrictIPCIDRValidation=true",
    # Needs a newer etcd than conda-forge has.
    "SizeBasedListCostEstimate=false",
)
# Only their fields are needed, and not their controllers.
API_FEATURE_GATES = ("ClusterTrustBundleProjection=true", "CrossNamespaceVolumeDataSource=true", "SELinuxMount=true")


def create_certificates(directory: Path) -> None:
    """Create the CA, the serving certificate and the administrator that both clusters use."""
    clock = SystemClock()
    files.create_ca(directory / "ca", clock)
    files.create_member(directory / MEMBER, directory / "ca", MEMBER, ["127.0.0.1"], clock)
    files.create_user(directory, directory / "ca", "admin", ["system:masters"], clock)


@contextmanager
def member(directory: Path, prepare: Callable[[], None] | None = None) -> Iterator[Path]:
    """Run a member that treats silent nodes as Kubernetes does here, and yield its kubeconfig."""
    process = MemberProcess(MEMBER, directory)
    process.start(
        f"--initial-cluster={MEMBER}={process.raft}",
        f"--advertise-grpc={process.grpc}",
        "--node-lease=24h",
        "--default-unreachable-toleration=300",
        f"--autoscaler-sync-period={AUTOSCALER_PERIOD}",
        prepare=prepare,
    )
    try:
        kubeconfig = write_kubeconfig(directory / "steersman.kubeconfig", f"https://{process.rest}", directory)
        _await_ready(kubeconfig, process.log)
        yield kubeconfig
    finally:
        process.end()


@contextmanager
def kubernetes(directory: Path, *, controllers: bool = True, service_cidrs: str = SERVICE_CIDR) -> Iterator[Path]:
    """Run the programs from the PATH with the certificates in a directory, and yield the kubeconfig."""
    server = f"https://127.0.0.1:{KUBERNETES_PORT}"
    kubeconfig = write_kubeconfig(directory / "kubernetes.kubeconfig", server, directory)
    token_key = directory / "tokens.key"  # Kubernetes cannot sign tokens with the member's Ed25519 key
    token_key.write_bytes(
        generate_private_key(SECP256R1()).private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
    )
    gates = f"--feature-gates={','.join(FEATURE_GATES)}"
    with ExitStack() as stack:

        def start(program: str, *flags: str) -> None:
            log = stack.enter_context((directory / f"{program}.log").open("w"))
            environment = os.environ | {"GOGC": "300"}  # trades memory for CPU time
            process = stack.enter_context(subprocess.Popen([program, *flags], stdout=log, stderr=log, env=environment))
            stack.callback(process.kill)

        start("etcd", f"--data-dir={directory}/etcd", "--unsafe-no-fsync")
        start(
            "kube-apiserver",
            ",".join((gates, *API_FEATURE_GATES)),
            f"--etcd-servers={ETCD}",
            f"--secure-port={KUBERNETES_PORT}",
            "--advertise-address=192.0.2.9",
            "--allow-privileged",
            "--authorization-mode=Node,RBAC",
            "--enable-admission-plugins=NodeRestriction",
            "--enable-priority-and-fairness=false",
            f"--tls-cert-file={directory}/{MEMBER}/member.crt",
            f"--tls-private-key-file={directory}/{MEMBER}/member.key",
            f"--client-ca-file={directory}/ca/ca.crt",
            f"--service-account-key-file={token_key}",
            f"--service-account-signing-key-file={token_key}",
            "--service-account-issuer=https://kubernetes.default.svc.cluster.local",
            f"--service-cluster-ip-range={service_cidrs}",
        )
        _await_ready(kubeconfig, directory / "kube-apiserver.log")
        if controllers:
            files.create_user(directory, directory / "ca", "controllers", ["system:masters"], SystemClock())
            client_flags = (
                gates,
                f"--kubeconfig={write_kubeconfig(directory / 'controllers.kubeconfig', server, directory, 'controllers')}",
                "--leader-elect=false",
                "--kube-api-qps=500",
                "--kube-api-burst=1000",
                "--secure-port=0",
            )
            start("kube-scheduler", *client_flags)
            start(
                "kube-controller-manager",
                *client_flags,
                f"--service-account-private-key-file={token_key}",
                f"--root-ca-file={directory}/ca/ca.crt",
                "--node-monitor-grace-period=24h",
                "--node-startup-grace-period=24h",
                "--pvclaimbinder-sync-period=2s",
                f"--horizontal-pod-autoscaler-sync-period={AUTOSCALER_PERIOD}",
            )
            default_account = "/api/v1/namespaces/default/serviceaccounts/default"
            _await_ready(kubeconfig, directory / "kube-controller-manager.log", default_account)
        yield kubeconfig


@asynccontextmanager
async def apiserver_beside(cluster: InProcessCluster, service_cidrs: str = SERVICE_CIDR) -> AsyncIterator[Rest]:
    """Run kube-apiserver without controllers and with a member's certificates, and yield the administrator's client."""
    with ExitStack() as stack:
        servers = kubernetes(cluster.folder, controllers=False, service_cidrs=service_cidrs)
        await asyncio.to_thread(stack.enter_context, servers)
        rest = Rest(KUBERNETES_PORT, cluster.tls())
        cluster.clients.append(rest)
        await rest.made("/api/v1/namespaces/default/serviceaccounts", {"metadata": {"name": "default"}})
        yield rest


def _await_ready(kubeconfig: Path, log: Path, path: str = "/readyz") -> None:
    deadline = time.monotonic() + START_TIMEOUT_S
    while time.monotonic() < deadline:
        with suppress(OSError), closing(Cluster(kubeconfig)) as cluster:
            if cluster.get(path).ok:
                return
        time.sleep(0.3)
    raise TimeoutError(f"the server is not ready after {START_TIMEOUT_S} s. {log.name}:\n{log.read_text()[-2000:]}")
