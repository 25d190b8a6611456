"""The outcome of settings for k3s, Traefik, MetalLB and the other replaced projects."""

from __future__ import annotations

import pytest
import yaml

from steersman_common.foreign import BROKEN, CLOSED, DIFFERENT, IGNORED, WORKS, review

T = "traefik.ingress.kubernetes.io/"


@pytest.mark.parametrize(
    ("kind", "annotations", "effects"),
    [
        ("Ingress", {T + "router.middlewares": "a@file"}, [CLOSED]),
        ("Ingress", {T + "router.Middleware": "a@file"}, [CLOSED]),
        ("Ingress", {T + "router.middlewares": " "}, []),
        ("Ingress", {T + "router.tls.options": "mtls@file"}, [CLOSED]),
        ("Ingress", {T + "router.entryPoints": "web, websecure"}, [WORKS]),
        ("Ingress", {T + "router.entrypoints": "vpn"}, [CLOSED]),
        ("Ingress", {T + "router.entrypoints": "web,vpn"}, [IGNORED]),
        ("Ingress", {T + "router.unheard-of": "1"}, [IGNORED]),
        ("Ingress", {"ingress.kubernetes.io/auth-type": "basic"}, [CLOSED]),
        ("Ingress", {"ingress.kubernetes.io/auth-type": "basic", "nginx.ingress.kubernetes.io/auth-type": "basic"}, []),
        ("Ingress", {T + "service.serversscheme": "https"}, [IGNORED]),
        ("Service", {T + "service.serversscheme": "https"}, [DIFFERENT]),
        ("Service", {"metallb.io/loadBalancerIPs": "192.0.2.1"}, [WORKS]),
        ("Service", {"metallb.universe.tf/loadBalancerIPs": "2001:db8::1, 192.0.2.1"}, [IGNORED]),
        ("Service", {"metallb.io/loadBalancerIPs": "${ADDRESS}"}, [BROKEN]),
        ("Service", {"metallb.io/loadBalancerIP": "192.0.2.1"}, [IGNORED]),
        ("Service", {"metallb.io/ip-allocated-from-pool": "a", "metallb.example/b": "", "traefik.example/c": ""}, []),
        ("Node", {"flannel.alpha.coreos.com/public-ip-overwrite": "192.0.2.1"}, [IGNORED]),
    ],
)
def test_annotations(kind, annotations, effects):
    manifest = {"kind": kind, "metadata": {"annotations": annotations}, "spec": {"type": "LoadBalancer"}}
    assert [finding.effect for finding in review(manifest)] == effects


@pytest.mark.parametrize(
    ("manifest", "effect"),
    [
        ("kind: IngressRoute, apiVersion: traefik.io/v1alpha1", BROKEN),
        ("kind: BGPPeer, apiVersion: metallb.io/v1beta2", BROKEN),
        ("kind: StorageClass, provisioner: rancher.io/local-path", BROKEN),
        ("kind: StatefulSet, spec: {volumeClaimTemplates: [{spec: {storageClassName: local-path}}]}", WORKS),
        ("kind: ConfigMap, metadata: {name: coredns, namespace: kube-system}", IGNORED),
        (
            "kind: ConfigMap, metadata: {name: coredns-custom, namespace: kube-system}, data: {a.override: whoami}",
            IGNORED,
        ),
        ("kind: ConfigMap, data: {origin: 'http://traefik.kube-system:80'}", IGNORED),
        ("kind: ConfigMap, data: {target: 'kube-dns.kube-system.svc:9153'}", IGNORED),
        ("kind: ConfigMap, data: {log: /var/log/pods/kube-system_traefik-*}", DIFFERENT),
        ("kind: Pod, spec: {containers: [{args: [--trusted-proxy-ip=10.42.0.0/16]}]}", DIFFERENT),
        ("kind: Plan, spec: {upgrade: {image: rancher/k3s-upgrade}}", BROKEN),
        ("kind: NetworkPolicy, spec: {ingress: [{from: [{podSelector: {matchLabels: {app: traefik}}}]}]}", IGNORED),
        ("kind: Job, spec: {template: {spec: {volumes: [7, {hostPath: {path: /run/k3s/containerd}}]}}}", DIFFERENT),
        ("kind: Pod, spec: {nodeSelector: {node-role.kubernetes.io/control-plane: 'true'}}", DIFFERENT),
    ],
)
def test_kinds_and_fields_unless_their_project_is_installed(manifest, effect):
    document = yaml.safe_load(f"{{{manifest}}}")
    (finding,) = review(document)
    assert finding.effect == effect
    assert review(document, {finding.project}) == []


def test_middlewares_on_an_entry_point_are_reported_first():
    spec = {"valuesContent": "ports: {websecure: {middlewares: [auth@file]}}"}
    config = {
        "apiVersion": "helm.cattle.io/v1",
        "kind": "HelmChartConfig",
        "metadata": {"name": "traefik"},
        "spec": spec,
    }
    assert "ALL Ingresses" in review(config)[0].problem


def longhorn_deployer(**container):
    container = {"command": ["longhorn-manager", "-d", "deploy-driver"], **container}
    return {"kind": "Deployment", "spec": {"template": {"spec": {"containers": [container]}}}}


@pytest.mark.parametrize("container", [{}, {"env": [{"name": "KUBELET_ROOT_DIR", "value": ""}]}])
def test_longhorn_without_the_kubelet_directory_is_told_the_charts_value(container):
    (finding,) = review(longhorn_deployer(**container))
    assert finding.effect == BROKEN
    assert "csi.kubeletRootDir=/var/lib/kubelet" in finding.message


@pytest.mark.parametrize(
    "container",
    [
        {"env": [{"name": "KUBELET_ROOT_DIR", "value": "/var/lib/rancher/k3s/agent/kubelet"}]},
        {"args": ["--kubelet-root-dir", "/var/lib/k0s/kubelet"]},
        {
            "args": ["--kubelet-root-dir=/opt/kubelet"],
            "env": [{"name": "KUBELET_ROOT_DIR", "value": "/var/lib/kubelet"}],
        },
    ],
)
def test_longhorn_with_another_kubelet_directory_is_told_the_agents_flag(container):
    (finding,) = review(longhorn_deployer(**container))
    assert finding.effect == DIFFERENT
    assert "--kubelet-dir" in finding.message


@pytest.mark.parametrize(
    "container",
    [
        {"env": [{"name": "KUBELET_ROOT_DIR", "value": "/var/lib/kubelet/"}]},
        {"args": ["--kubelet-root-dir", "/var/lib/kubelet"]},
        {"args": ["--kubelet-root-dir=/var/lib/kubelet"]},
        {"env": [{"name": "KUBELET_ROOT_DIR", "valueFrom": {"configMapKeyRef": {"name": "paths", "key": "kubelet"}}}]},
        {"envFrom": [{"configMapRef": {"name": "paths"}}]},
        {"command": ["longhorn-manager", "-d", "daemon"]},
    ],
)
def test_longhorn_gets_no_warning_if_it_may_know_the_kubelet_directory(container):
    assert review(longhorn_deployer(**container)) == []
