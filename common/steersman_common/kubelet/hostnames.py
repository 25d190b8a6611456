"""A pod's host name and its fully qualified name. Pure.

Source: k8s.io/kubernetes/pkg/kubelet/kubelet_pods.go.
"""

from __future__ import annotations

from steersman.types.core import Pod

HOSTNAME_MAX = 63  # the length of one DNS label
KERNEL_NAME_MAX = 64  # the kernel's limit on the length of a host name


def hostname(pod: Pod) -> str:
    """Return the pod's host name: from its spec, or else its name, truncated to one DNS label."""
    if pod.spec.hostname_override:
        return pod.spec.hostname_override
    return (pod.spec.hostname or pod.name)[:HOSTNAME_MAX].rstrip("-.")


def fqdn(pod: Pod, cluster_domain: str) -> str:
    """Return the pod's full name under its subdomain, or "" when it has none."""
    if not pod.spec.subdomain or pod.spec.hostname_override:
        return ""
    return f"{hostname(pod)}.{pod.spec.subdomain}.{pod.namespace}.svc.{cluster_domain}"


def kernel_name(pod: Pod, cluster_domain: str, node: str) -> str:
    """Return what `hostname` prints in the pod: the FQDN with setHostnameAsFQDN, or the node's name with hostNetwork."""
    if pod.spec.host_network:
        return node
    return (fqdn(pod, cluster_domain) if pod.spec.set_hostname_as_fqdn else "") or hostname(pod)
