"""Builds the environment in which Kubernetes' clients use one kubeconfig, and reach no other cluster.

Many clients prefer their own variables to KUBECONFIG. Each inherited one gets the value for this cluster, or else an
empty value, which these clients treat as unset. Removing it would not be enough: `{**os.environ, **cluster.env}` and
`os.environ.update(cluster.env)` would keep the old value.

Pulumi, Flux, kopf, kr8s and lightkube have no variables of their own. In a pod, two of them prefer its token file to
KUBECONFIG, which no variable can change. lightkube then fails for lack of a host, and kopf's built-in login reaches the
pod's cluster.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from steersman import _contexts, config
from steersman._files import write_atomically

OVERRIDING_PREFIXES: Final = (
    "K8S_AUTH_",  # Ansible's kubernetes.core
    "HELM_KUBE",
    "KUBE_CONFIG",  # Terraform and OpenTofu: the kubernetes, helm and kubectl providers, and the state backend
    "KUBE_CTX",
    "KUBE_CLIENT_",
    "KUBE_CA_PEM",  # GitLab's deployment jobs
    "KUBERNETES_SERVICE_",  # every client, in a pod
    "KUBERNETES_PORT",
    "KUBERNETES_AUTH_",  # fabric8
    "KUBERNETES_CERTS_",
    "KUBERNETES_IMPERSONATE_",
    "KUBERNETES_KEYSTORE_",
    "KUBERNETES_TRUST",
    "KAPP_KUBECONFIG",
    "SKAFFOLD_KUBE",
    "WERF_KUBE",
)
OVERRIDING_NAMES: Final = (
    "HELM_NAMESPACE",
    "HELMFILE_KUBE_CONTEXT",
    "KUBE_HOST",  # Terraform and OpenTofu. Other names with KUBE_, such as KUBE_EDITOR, select no cluster
    "KUBE_USER",
    "KUBE_PASSWORD",
    "KUBE_TOKEN",
    "KUBE_INSECURE",
    "KUBE_CLUSTER_CA_CERT_DATA",
    "KUBE_TLS_SERVER_NAME",
    "KUBE_PROXY_URL",
    "KUBE_LOAD_CONFIG_FILE",
    "KUBE_IN_CLUSTER_CONFIG",
    "KUBE_SERVICE_ACCOUNT",
    "KUBE_URL",  # GitLab's deployment jobs
    "KUBE_CONTEXT",
    "KUBERNETES_MASTER",  # client-go and fabric8
    "KUBERNETES_CONFIG",  # Makefiles from older versions of the Operator SDK
    "KUBECONFIG_BASE64",  # werf
    "ARGOCD_SERVER",
    "ARGOCD_AUTH_TOKEN",
    "ARGOCD_OPTS",
    "ARGO_SERVER",  # Argo Workflows
    "ARGO_TOKEN",
)


def environment(kubeconfig: Path, *, keep_empty: bool = True) -> dict[str, str]:
    """Return this process's environment, changed so that clients use the current context of `kubeconfig`.

    Args:
        kubeconfig: A file in a private directory. Caches and copies of its certificates go there too.
        keep_empty: False removes the variables that would be empty. Use it if the result is not merged with another.
    """
    variables = dict(os.environ)
    for name in os.environ:
        if name in OVERRIDING_NAMES or name.startswith(OVERRIDING_PREFIXES):
            variables[name] = _replacement(name, kubeconfig)
            if not variables[name] and not keep_empty:
                del variables[name]
    return variables | {
        "KUBECONFIG": str(kubeconfig),
        "STEERSMAN_CONFIG": str(kubeconfig),
        "K8S_AUTH_KUBECONFIG": str(kubeconfig),
        "KUBE_CONFIG_PATH": str(kubeconfig),  # Terraform's providers ignore KUBECONFIG
        "KUBECACHEDIR": str(kubeconfig.parent / "cache"),
        "ARGOCD_CONFIG_DIR": str(kubeconfig.parent / "argocd"),  # the usual one has the server of the last login
    }


def _replacement(name: str, kubeconfig: Path) -> str:
    """Return a variable's new value. Ansible uses even an empty value, so its variables repeat the kubeconfig."""
    if name in ("KUBE_CONFIG", "KUBE_CONFIG_PATHS", "KUBERNETES_CONFIG"):
        return str(kubeconfig)
    if not name.startswith("K8S_AUTH_"):
        return ""
    cluster = config.load(kubeconfig)
    assert cluster.login is not None
    match name.removeprefix("K8S_AUTH_"):
        case "HOST" | "SERVER":
            return cluster.server
        case "CONTEXT":
            return cluster.name
        case "API_KEY" | "TOKEN" if cluster.login.tokens is not None:
            return cluster.login.tokens.current().token
        case "SSL_CA_CERT" | "CA_CERT":
            return _shared(cluster.ca, kubeconfig, "ca.crt")
        case "CERT_FILE" | "CLIENT_CERT":
            return _shared(cluster.certificate, kubeconfig, "client.crt")
        case "KEY_FILE" | "CLIENT_KEY":
            return _shared(cluster.key, kubeconfig, "client.key")
        case "VERIFY_SSL" | "VALIDATE_CERTS":
            return "false" if cluster.login.trust is _contexts.Trust.NOTHING else "true"
    return ""


def _shared(file: Path | None, kubeconfig: Path, suffix: str) -> str:
    """Return a path at which other processes can read a certificate or key."""
    if file is None:
        return ""
    if not _contexts.is_embedded(file):
        return str(file)
    copy = kubeconfig.with_name(f"{kubeconfig.name}.{suffix}")
    write_atomically(copy, file.read_text(), 0o600)
    return str(copy)
