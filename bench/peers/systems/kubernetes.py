"""Kubernetes: etcd, the control plane, the kubelet, kube-proxy with nftables, CoreDNS, containerd and a CNI bridge."""

from __future__ import annotations

import json
from typing import Any, ClassVar, Final

from bench.peers.host import ADDRESS, NAME
from bench.peers.images import PAUSE
from bench.peers.systems.kubernetes_api import KubernetesApi

QPS, BURST = 500, 1000  # the default rate limits of 20 to 50 requests per second would dominate the results
CONTAINERD_SOCKET: Final = "/run/containerd/containerd.sock"
VOLUME_PLUGINS: Final = "/var/lib/kubelet/volumeplugins"  # the default would be created in the machine's /usr
CONTAINERD: Final = f"""\
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{PAUSE}"
restrict_oom_score_adj = true
disable_hugetlb_controller = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "/usr/lib/cni"
conf_dir = "{{directory}}/cni"
"""
BRIDGE: Final = {
    "type": "bridge",
    "bridge": "cni0",
    "isDefaultGateway": True,
    "ipam": {"type": "host-local", "subnet": "10.244.0.0/24"},
}
KUBELET: Final = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "containerRuntimeEndpoint": f"unix://{CONTAINERD_SOCKET}",
    "volumePluginDir": VOLUME_PLUGINS,
    "cgroupDriver": "cgroupfs",
    "failCgroupV1": False,
    "failSwapOn": False,
    "featureGates": {"KubeletInUserNamespace": True},  # lets the kubelet start although it cannot raise limits
    "oomScoreAdj": 0,
    "makeIPTablesUtilChains": False,
    "imageGCHighThresholdPercent": 100,
    "evictionHard": {"nodefs.available": "0%"},
    "clusterDNS": [ADDRESS],
    "clusterDomain": "cluster.local",
    "kubeAPIQPS": QPS,
    "kubeAPIBurst": BURST,
    "registryPullQPS": 0,
}
COREFILE: Final = """\
cluster.local:53 {{
    bind {address}
    kubernetes cluster.local {{
        kubeconfig {kubeconfig} bench
    }}
    cache 30
}}
"""


class Kubernetes(KubernetesApi):
    name = "kubernetes"
    programs = (
        "etcd",
        "kube-apiserver",
        "kube-controller-manager",
        "kube-scheduler",
        "kubelet",
        "kube-proxy",
        "coredns",
        "containerd",
        "/usr/lib/cni/bridge",
        "kubectl",
    )
    feature_gates: ClassVar[tuple[str, ...]] = ()  # to turn on
    cni_plugins: ClassVar[tuple[dict[str, Any], ...]] = (BRIDGE,)
    kubelet_settings: ClassVar[dict[str, Any]] = KUBELET

    def start(self) -> None:
        self.start_control_plane()
        self.start_node()
        self._start_services()
        self.wait_until_ready()

    def start_control_plane(self) -> None:
        host = self.host
        host.start("etcd", "etcd", "--data-dir=/var/lib/etcd")
        host.start(
            "kube-apiserver",
            "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379",
            f"--advertise-address={ADDRESS}",
            f"--tls-cert-file={self.server_certificate}",
            f"--tls-private-key-file={self.server_key}",
            f"--client-ca-file={self.ca}",
            "--authorization-mode=Node,RBAC",
            "--allow-privileged",
            *self._gate_flags,
            f"--service-account-key-file={self.server_certificate}",
            "--service-account-issuer=https://bench",
            f"--service-account-signing-key-file={self.server_key}",
            "--service-cluster-ip-range=10.96.0.0/16",
            f"--kubelet-client-certificate={self.certificate}",
            f"--kubelet-client-key={self.key}",
            "--kubelet-preferred-address-types=InternalIP",
        )
        host.wait_for(lambda: self.get("/api/v1/namespaces/default/services/kubernetes"), "kube-apiserver answers")
        client = (f"--kubeconfig={self.kubeconfig}", f"--kube-api-qps={QPS}", f"--kube-api-burst={BURST}")
        alone = ("--leader-elect=false", "--secure-port=0")
        host.start("kube-scheduler", "kube-scheduler", *client, *alone)
        host.start(
            "kube-controller-manager",
            "kube-controller-manager",
            *client,
            *alone,
            f"--flex-volume-plugin-dir={VOLUME_PLUGINS}",
            f"--root-ca-file={self.ca}",
            f"--service-account-private-key-file={self.server_key}",
        )

    def start_node(self) -> None:
        """Start containerd and the kubelet, which are enough for pods that use no Services."""
        host = self.host
        network = {"cniVersion": "0.4.0", "name": "pods", "plugins": self.cni_plugins}
        host.write("cni/pods.conflist", json.dumps(network))
        runtime = host.write("containerd.toml", CONTAINERD.format(directory=host.directory))
        host.start("containerd", "containerd", "--config", runtime)
        host.wait_for(host.path(CONTAINERD_SOCKET).exists, "containerd listens")
        kubelet = self.kubelet_settings | {"authentication": {"x509": {"clientCAFile": self.ca}}}
        host.start(
            "kubelet",
            "kubelet",
            *self._node_flags,
            *self._gate_flags,
            f"--node-ip={ADDRESS}",
            *("--config", host.write("kubelet.json", json.dumps(kubelet))),
        )

    @property
    def _gate_flags(self) -> list[str]:
        return [f"--feature-gates={gate}=true" for gate in self.feature_gates]

    @property
    def _node_flags(self) -> tuple[str, ...]:
        return f"--kubeconfig={self.kubeconfig}", f"--hostname-override={NAME}"

    def _start_services(self) -> None:
        host = self.host
        host.start(
            "kube-proxy",
            "kube-proxy",
            *self._node_flags,
            "--proxy-mode=nftables",
            f"--kube-api-qps={QPS}",
            f"--kube-api-burst={BURST}",
            "--conntrack-max-per-core=0",
            "--oom-score-adj=0",
        )
        corefile = host.write("Corefile", COREFILE.format(address=ADDRESS, kubeconfig=self.kubeconfig))
        host.start("coredns", "coredns", "-conf", corefile)
