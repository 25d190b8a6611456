"""The steps that admit nodes, namespaces, certificate requests and Services, with their messages."""

import base64

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from steersman.errors import ApiError, Cause
from steersman_common.network import tracing
from steersman_common.volumes.local import PROVISIONED_BY, PROVISIONER
from steersman_common.volumes.trash import PERIOD
from steersman_control.admission import Config, admit
from steersman_control.ca.identity import MEMBER_PREFIX, MEMBERS, Caller, member
from tests.unit.control.admission.conftest import cluster, document, request, verdict

NOT_READY = {"key": "node.kubernetes.io/not-ready", "effect": "NoSchedule"}
CLIENT = "kubernetes.io/kube-apiserver-client"
IN_USE = "a Service in another namespace already uses port 80/TCP on 192.0.2.1. Use another address or port"


def annotated(kind, key, value, name="a", **parts):
    return document(kind, name, {"annotations": {key: value}}, **parts)


@pytest.mark.parametrize("taint", [NOT_READY, NOT_READY | {"effect": "NoExecute"}, NOT_READY | {"key": "other"}])
def test_a_new_node_has_the_not_ready_taint_once(taint):
    node = document("Node", spec={"taints": [taint]})
    assert verdict(node).document["spec"]["taints"] == ([taint] if taint == NOT_READY else [taint, NOT_READY])
    assert verdict(node, old=node).document == node


def test_a_new_node_without_taints_gets_the_not_ready_taint():
    assert verdict(document("Node")).document["spec"] == {"taints": [NOT_READY]}


def test_a_terminating_namespace_is_refused_with_the_cause_that_controllers_read():
    with pytest.raises(ApiError) as refused:
        admit(request("Secret"), cluster(namespace={"metadata": {}, "status": {"phase": "Terminating"}}))
    assert refused.value.message.endswith("unable to create new content in namespace ka because it is being terminated")
    assert refused.value.causes == (
        Cause("NamespaceTerminating", "namespace ka is being terminated", "metadata.namespace"),
    )


def test_only_a_namespace_is_protected_by_the_name_default():
    assert verdict(None, old=document("Namespace", "default")).refusal == "this namespace may not be deleted"
    assert verdict(None, old=document("ServiceAccount", "default")).refusal == ""


def test_a_certificate_request_records_its_real_requester():
    forged = document("CertificateSigningRequest", spec={"username": "root", "uid": "0", "groups": ["x"], "extra": {}})
    ann = Caller("ann", frozenset(("b", "a")), uid="1", extra={"scope": ("c",)})
    recorded = {"username": "ann", "uid": "1", "groups": ["a", "b"], "extra": {"scope": ["c"]}}
    assert verdict(forged, by=ann).document["spec"] == recorded
    assert verdict(forged, by=Caller("bob")).document["spec"] == {"username": "bob"}
    assert verdict(forged, old=forged, by=ann).document == forged


@pytest.mark.parametrize(
    ("subject", "signer", "refusal"),
    [
        ("CN=ann,O=dev", CLIENT, ""),
        ("CN=ann,O=system:masters", "example.com/own", ""),
        ("CN=ann,O=system:masters", CLIENT, f'use of {CLIENT} signer with group "system:masters" is not allowed'),
        (f"CN=ann,O={MEMBERS}", CLIENT, f'use of {CLIENT} signer with group "{MEMBERS}" is not allowed'),
        (f"CN={MEMBER_PREFIX}a", CLIENT, f"the common name {MEMBER_PREFIX}… is reserved for control plane members"),
    ],
)
def test_no_client_certificate_of_a_superuser_can_be_requested(subject, signer, refusal):
    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name.from_rfc4514_string(subject))
    pem = builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256()).public_bytes(
        serialization.Encoding.PEM
    )
    spec = {"signerName": signer, "request": base64.b64encode(pem).decode()}
    assert verdict(document("CertificateSigningRequest", spec=spec)).refusal == refusal


def test_a_malformed_certificate_request_is_left_to_validation():
    assert verdict(document("CertificateSigningRequest", spec={"signerName": CLIENT, "request": "?"})).refusal == ""


@pytest.mark.parametrize(
    ("key", "good", "problem"),
    [
        ("steersman.io/image-quota", "5Gi", "must be a size such as 5Gi, or a percentage such as 25%"),
        ("steersman.io/default-image-quota", "25%", "must be a size such as 5Gi, or a percentage such as 25%"),
        (PERIOD, "0", 'must be a duration such as 72h or 30m, or "0" for no trash'),
    ],
)
def test_a_malformed_setting_is_refused_only_when_it_is_written(key, good, problem):
    valid, malformed = (annotated("Namespace", key, value, "kube-system") for value in (good, "much"))
    malformed_elsewhere = annotated("Namespace", key, "much")
    assert verdict(valid, old=malformed)[:2] == verdict(malformed, old=malformed)[:2] == ("", [])
    assert verdict(None, old=malformed_elsewhere).refusal == ""
    assert verdict(malformed).refusal == verdict(malformed, old=valid).refusal == f"annotation {key} {problem}"


@pytest.mark.parametrize(
    ("holder", "has_effect"),
    [
        (annotated("StorageClass", PERIOD, "1h", provisioner=PROVISIONER), True),
        (document("PersistentVolume", metadata={"annotations": {PERIOD: "1h", PROVISIONED_BY: PROVISIONER}}), True),
        (annotated("StorageClass", PERIOD, "1h", "kube-system", provisioner="example.com/other"), False),
        (annotated("PersistentVolumeClaim", PERIOD, "1h"), False),
        (annotated("Namespace", PERIOD, "1h"), False),
    ],
)
def test_a_trash_period_without_effect_gets_a_warning(holder, has_effect):
    warning = (
        f"annotation {PERIOD} is ignored: it applies to the namespace kube-system, and to the StorageClasses and "
        f"PersistentVolumes of the provisioner {PROVISIONER}"
    )
    assert verdict(holder).warnings == ([] if has_effect else [warning])


@pytest.mark.parametrize(
    ("name", "good", "advice"),
    [
        ("reserved-hosts", "*.a.example", "a host like shop.example or *.shop.example"),
        ("proxy-allowed-cidrs", "192.0.2.1/24", "a CIDR like 127.0.0.1/32"),
        ("allowed-source-cidrs", "2001:db8::/64", "a CIDR like 10.8.0.0/24"),
    ],
)
def test_each_malformed_item_of_a_namespaces_list_gets_a_warning(name, good, advice):
    namespace = annotated("Namespace", f"steersman.io/{name}", f"{good}, a/b")
    assert verdict(namespace).warnings == [f"annotation steersman.io/{name}: 'a/b' is ignored: write {advice}"]
    assert verdict(None, old=namespace).warnings == verdict(namespace, old=namespace, sub="status").warnings == []


def test_only_the_config_map_of_the_proxies_is_checked():
    def settings(namespace, **data):
        return document("ConfigMap", "ingress-settings", {"namespace": namespace}, data=data)

    closing = {"block-cidrs": "10.0.0.0/33"}
    assert "block-cidrs" in verdict(settings("kube-system", **closing)).refusal
    assert "use-gzip" in verdict(settings("kube-system", **{"use-gzip": "true"})).warnings[0]
    assert verdict(settings("ka", **closing))[:2] == ("", [])


def test_a_trace_collector_is_warned_unless_its_namespace_may_collect_everything():
    labels = {"labels": {tracing.LABEL: "true"}}
    collector = document("Service", metadata=labels)
    assert verdict(collector).warnings == [
        (
            f"label {tracing.LABEL}: this Service receives only the traces of mesh requests to namespace ka, and only if "
            "the cluster has no collector for all namespaces. To collect all traces, ask an administrator to run: "
            f"steer label namespace ka {tracing.LABEL}=true"
        )
    ]
    assert verdict(collector, cluster(namespace={"metadata": labels})).warnings == []
    assert verdict(None, old=collector).warnings == verdict(document("Service")).warnings == []


def test_the_built_in_class_local_path_says_how_to_replace_it():
    ours, theirs = (document("StorageClass", "local-path", provisioner=name) for name in (PROVISIONER, "example.com/x"))
    assert verdict(theirs, old=ours).refusal == (
        "this class is built in, and needs no other provisioner. To replace it, run `steer delete storageclass "
        "local-path`, and apply yours right away. Existing volumes keep working"
    )
    renamed = {"metadata": {"name": "other"}}
    for new, old in ((ours, ours), (theirs, None), (theirs | renamed, ours | renamed)):
        assert verdict(new, old=old).refusal == ""


def test_a_setting_for_another_project_is_a_warning_unless_that_project_runs():
    service = annotated("Service", "metallb.io/unknown", "x")
    metallb = document("ValidatingWebhookConfiguration", "metallb-webhook-configuration")
    (warning,) = verdict(service).warnings
    assert "metallb.io/unknown" in warning
    assert verdict(service, cluster(metallb)).warnings == []
    assert verdict(service, by=member("a")).warnings == verdict(None, old=service).warnings == []


def test_an_ingress_of_the_class_traefik_is_checked_unless_the_real_traefik_has_it():
    ingress = annotated(
        "Ingress", "nginx.ingress.kubernetes.io/server-snippet", "x", spec={"ingressClassName": "traefik"}
    )
    own = document("IngressClass", "traefik", spec={"controller": "traefik.io/ingress-controller"})
    assert verdict(ingress, cluster(own)).warnings == []
    assert "server-snippet is not allowed" in verdict(ingress, cluster()).refusal
    assert verdict(None, cluster(), old=ingress).refusal == ""


def test_an_ingress_that_is_too_large_is_refused_unless_it_was_so_before():
    def ingress(path):
        paths = [{"path": path, "pathType": "ImplementationSpecific", "backend": {"service": {"name": "a"}}}]
        return annotated(
            "Ingress", "nginx.ingress.kubernetes.io/use-regex", "true", spec={"rules": [{"http": {"paths": paths}}]}
        )

    large = ingress("/" + ".{1000}" * 8)
    assert verdict(large).refusal.startswith("path '/.{1000}")
    assert verdict(large, old=ingress("/")).refusal
    assert not verdict(large, old=large).refusal


def service(name="a", namespace="ka", addresses=("192.0.2.1",), **port):
    spec = {"externalIPs": list(addresses), "ports": [{"port": 80} | port]}
    return document("Service", name, {"namespace": namespace}, spec=spec)


def test_the_hardened_profile_refuses_only_new_external_ips():
    view = cluster(config=Config(deny_external_ips=True))
    one, two = service(), service(addresses=("192.0.2.1", "192.0.2.2"))
    assert verdict(one, view, old=one).refusal == verdict(one, view, old=two).refusal == ""
    assert verdict(two, view, old=one).refusal == (
        "Use of external IPs is denied by admission control: the cluster runs with --profile hardened. Remove "
        "spec.externalIPs, and use a Service of type LoadBalancer or NodePort"
    )


@pytest.mark.parametrize(
    ("other", "port", "refusal", "warning"),
    [
        (service("b", "kb"), 80, IN_USE, ""),
        (service("b"), 80, "", "Service b also uses port 80/TCP on 192.0.2.1, and only one of them gets the traffic"),
        (service("a"), 80, "", ""),
        (service("b", "kb", protocol="UDP"), 80, "", ""),
        (service("b", "kb"), 6443, "the cluster itself uses port 6443/TCP on 192.0.2.1. Use another port", ""),
    ],
)  # fmt: skip
def test_a_conflict_of_external_ips_names_the_port_and_the_address(other, port, refusal, warning):
    node = document("Node", status={"addresses": [{"address": "192.0.2.1"}]})
    result = verdict(service(port=port), cluster(other, node))
    assert (result.refusal.removeprefix("spec.externalIPs: "), "".join(result.warnings)) == (refusal, warning)
