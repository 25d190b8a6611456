"""The Pod Security Standards, check by check, and what namespaces make of them."""

from __future__ import annotations

from typing import Any

import pytest

from steersman_common.pods.securitystandards import BASELINE, LATEST, RESTRICTED, violations
from steersman_control.admission import UPDATE, Config, View
from steersman_control.admission.podsecurity import admit
from steersman_control.admission.podsecuritylevels import (
    PREFIX,
    LevelVersion,
    PodSecurityConfig,
    PodSecurityLevels,
    policy_of,
    read_config,
)
from steersman_control.ca.identity import Caller
from tests.unit.control.admission.securepods import good, request, space


def messages(level: str, spec: dict[str, Any], version: int = LATEST, **annotations: str) -> list[str]:
    return [f"{reason} ({detail})" for reason, detail in violations(level, version, {"annotations": annotations}, spec)]


def test_a_careful_pod_breaks_nothing() -> None:
    assert messages(RESTRICTED, good()) == []
    assert (
        messages(RESTRICTED, good(volumes=[{"name": "v", "emptyDir": {}}, {"name": "w", "csi": {"driver": "d"}}])) == []
    )
    both = {"runAsNonRoot": True, "seccompProfile": {"type": "Localhost", "localhostProfile": "x"}}
    bare = {"name": "c", "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}}
    assert messages(RESTRICTED, {"containers": [bare], "securityContext": both}) == []


@pytest.mark.parametrize(
    ("spec", "why"),
    [
        (good({"appArmorProfile": {"type": "Unconfined"}}),
         'forbidden AppArmor profile (container "c" must not set AppArmor profile type to "Unconfined")'),
        (good({"capabilities": {"add": ["NET_ADMIN", "CHOWN"]}}),
         'non-default capabilities (container "c" must not include "NET_ADMIN" in securityContext.capabilities.add)'),
        (good(hostNetwork=True, hostIPC=True), "host namespaces (hostNetwork=true, hostIPC=true)"),
        (good(volumes=[{"name": "a", "hostPath": {"path": "/"}}, {"name": "b", "hostPath": {"path": "/"}}]),
         'hostPath volumes (volumes "a", "b")'),
        (good(container={"ports": [{"hostPort": 80}, {"hostPort": 0}, {"hostPort": 443}]}),
         'hostPort (container "c" uses hostPorts 443, 80)'),
        (good(container={"livenessProbe": {"httpGet": {"host": "h"}}}),
         'probe or lifecycle host (container "c" uses probe or lifecycle host "h")'),
        (good(container={"lifecycle": {"preStop": {"tcpSocket": {"host": "h"}}}}),
         'probe or lifecycle host (container "c" uses probe or lifecycle host "h")'),
        (good({"privileged": True}), 'privileged (container "c" must not set securityContext.privileged=true)'),
        (good({"procMount": "Unmasked"}), 'procMount (container "c" must not set securityContext.procMount to "Unmasked")'),
        (good({"seLinuxOptions": {"type": "spc_t", "user": "u"}}),
         'seLinuxOptions (container "c" set forbidden securityContext.seLinuxOptions: type "spc_t"; user may not be set)'),
        (good({"seccompProfile": {"type": "Unconfined"}}),
         'seccompProfile (container "c" must not set securityContext.seccompProfile.type to "Unconfined")'),
        (good(securityContext={"sysctls": [{"name": "kernel.msgmax"}, {"name": "net.ipv4.tcp_rmem"}]}),
         "forbidden sysctls (kernel.msgmax)"),
        (good({"windowsOptions": {"hostProcess": True}}),
         'hostProcess (container "c" must not set securityContext.windowsOptions.hostProcess=true)'),
    ],
)  # fmt: skip
def test_what_the_baseline_forbids(spec: dict[str, Any], why: str) -> None:
    assert messages(BASELINE, spec) == [why]
    assert messages(RESTRICTED, spec) != []
    assert violations("privileged", LATEST, {}, spec) == []


@pytest.mark.parametrize(
    ("spec", "why"),
    [
        (good({"allowPrivilegeEscalation": None}),
         'allowPrivilegeEscalation != false (container "c" must set securityContext.allowPrivilegeEscalation=false)'),
        (good({"capabilities": {"drop": ["NET_RAW"], "add": ["NET_BIND_SERVICE", "CHOWN"]}}),
         ('unrestricted capabilities (container "c" must set securityContext.capabilities.drop=["ALL"]; container "c" must '
         'not include "CHOWN" in securityContext.capabilities.add)')),
        (good(volumes=[{"name": "a", "nfs": {"server": "s"}}, {"name": "b", "hostPath": {"path": "/"}}]),
         'restricted volume types (volumes "a", "b" use restricted volume types "hostPath", "nfs")'),
        (good({"runAsNonRoot": None}),
         'runAsNonRoot != true (pod or container "c" must set securityContext.runAsNonRoot=true)'),
        (good(securityContext={"runAsNonRoot": False}),
         "runAsNonRoot != true (pod must not set securityContext.runAsNonRoot=false)"),
        (good({"runAsUser": 0}), 'runAsUser=0 (container "c" must not set runAsUser=0)'),
        (good({"seccompProfile": None}),
         'seccompProfile (pod or container "c" must set securityContext.seccompProfile.type to "RuntimeDefault" or "Localhost")'),
    ],
)  # fmt: skip
def test_what_the_restricted_level_forbids_beyond(spec: dict[str, Any], why: str) -> None:
    assert messages(RESTRICTED, spec) == [why]


def test_all_containers_are_looked_at_and_named_together() -> None:
    bad = {"securityContext": {"privileged": True}}
    spec = {
        "containers": [{"name": "b", **bad}],
        "initContainers": [{"name": "a", **bad}],
        "ephemeralContainers": [{"name": "e", **bad}],
    }
    assert messages(BASELINE, spec) == [
        'privileged (containers "a", "b", "e" must not set securityContext.privileged=true)'
    ]


@pytest.mark.parametrize(
    ("spec", "since"),
    [
        (good({"allowPrivilegeEscalation": None}), 8),
        (good({"capabilities": {}}), 22),
        (good({"runAsUser": 0}), 23),
        (good({"seccompProfile": None}), 19),
        (good(container={"livenessProbe": {"httpGet": {"host": "h"}}}), 34),
    ],
)
def test_a_pinned_version_keeps_to_the_checks_of_its_time(spec: dict[str, Any], since: int) -> None:
    assert len(messages(RESTRICTED, spec, since)) == 1
    assert messages(RESTRICTED, spec, since - 1) == []


def test_what_became_allowed_later_is_forbidden_before() -> None:
    keepalive = good(securityContext={"sysctls": [{"name": "net.ipv4.tcp_keepalive_time"}]})
    assert (len(messages(BASELINE, keepalive, 28)), messages(BASELINE, keepalive, 29)) == (1, [])
    engine = good({"seLinuxOptions": {"type": "container_engine_t"}})
    assert (len(messages(BASELINE, engine, 30)), messages(BASELINE, engine, 31)) == (1, [])
    windows = {"containers": [{"name": "c", "securityContext": {"runAsNonRoot": True}}], "os": {"name": "windows"}}
    assert (len(messages(RESTRICTED, windows, 24)), messages(RESTRICTED, windows, 25)) == (3, [])


def test_annotations_of_old_count_too() -> None:
    key = "container.apparmor.security.beta.kubernetes.io/c"
    (why,) = messages(BASELINE, good(), **{key: "unconfined"})
    assert why.startswith("forbidden AppArmor profile (annotation must not set AppArmor profile type to ")
    assert messages(BASELINE, good(), **{key: "localhost/x"}) == []
    old = {"seccomp.security.alpha.kubernetes.io/pod": "unconfined"}
    assert (len(messages(BASELINE, good(), 18, **old)), messages(BASELINE, good(), 19, **old)) == (1, [])


# --- what namespaces make of it -------------------------------------------------------------------------------------


PLAIN = {"containers": [{"name": "c", "image": "i"}]}


def test_a_pod_is_refused_in_kubernetes_words() -> None:
    write = request("Pod", {"spec": PLAIN})
    refused = admit(write, View(space(enforce="restricted")))
    assert refused is not None
    assert refused.message.startswith(
        'pods "x" is forbidden: violates PodSecurity "restricted:latest": allowPrivilegeEscalation != false (container "c" '
        "must set securityContext.allowPrivilegeEscalation=false), unrestricted capabilities ("
    )
    assert write.warnings == []
    assert write.annotations[f"{PREFIX}enforce-policy"] == "restricted:latest"
    assert admit(request("Pod", {"spec": PLAIN}), View(space(enforce="baseline"))) is None
    assert admit(request("Pod", {"spec": good()}), View(space(enforce="restricted"))) is None
    assert admit(request("Pod", {"spec": PLAIN}), View(space())) is None


def test_warnings_and_the_audit_log_hear_of_the_rest() -> None:
    write = request("Pod", {"spec": PLAIN})
    assert (
        admit(write, View(space(enforce="baseline", warn="restricted", audit="restricted", warn_version="v1.20")))
        is None
    )
    (warning,) = write.warnings
    assert warning.startswith('would violate PodSecurity "restricted:v1.20": allowPrivilegeEscalation != false (')
    assert 'would violate PodSecurity "restricted:latest"' in write.annotations[f"{PREFIX}audit-violations"]


def test_workloads_are_warned_of_and_never_refused() -> None:
    write = request("Deployment", {"spec": {"template": {"spec": PLAIN}}})
    assert admit(write, View(space(enforce="restricted"))) is None
    assert write.warnings[0].startswith('would violate PodSecurity "restricted:latest"')


def test_updates_count_when_they_change_what_is_checked() -> None:
    view = View(space(enforce="restricted"))
    old = {"metadata": {"name": "x", "namespace": "ns"}, "spec": PLAIN}
    image = {"metadata": old["metadata"], "spec": {"containers": [{"name": "c", "image": "j"}]}}
    assert admit(request("Pod", image, UPDATE, old), view) is not None
    debug = {"metadata": old["metadata"], "spec": {**PLAIN, "ephemeralContainers": [{"name": "d"}]}}
    assert admit(request("Pod", debug, UPDATE, old, subresource="ephemeralcontainers"), view) is not None
    assert admit(request("Pod", debug, UPDATE, old, subresource="status"), view) is None


@pytest.mark.parametrize(
    "exempt",
    [
        PodSecurityConfig(usernames=frozenset(("ann",))),
        PodSecurityConfig(namespaces=frozenset(("ns",))),
        PodSecurityConfig(runtime_classes=frozenset(("kata",))),
    ],
)
def test_exempt_is_who_the_operator_names(exempt: PodSecurityConfig) -> None:
    labels = space(enforce="restricted")
    spec = {**PLAIN, "runtimeClassName": "kata"}
    assert (
        admit(request("Pod", {"spec": spec}, caller=Caller("ann")), View(labels, config=Config(pod_security=exempt)))
        is None
    )
    assert admit(request("Pod", {"spec": spec}, caller=Caller("ann")), View(labels)) is not None


def test_tightening_a_namespace_warns_about_pods_that_violate_it() -> None:
    names = {"a": PLAIN, "b": PLAIN, "c": {**PLAIN, "hostPID": True}, "d": good()}
    pods = [{"metadata": {"name": name}, "spec": spec} for name, spec in names.items()]
    view = View(objects=lambda _kind, _namespace: pods)
    write = request("Namespace", space(enforce="restricted"), UPDATE, space(enforce="baseline"))
    assert admit(write, view) is None
    assert write.warnings == [
        'existing pods in namespace "ns" violate the new PodSecurity enforce level "restricted:latest"',
        "a (and 1 other pod): allowPrivilegeEscalation != false, unrestricted capabilities, runAsNonRoot != true, seccompProfile",
        "c: host namespaces, allowPrivilegeEscalation != false, unrestricted capabilities, runAsNonRoot != true, seccompProfile",
    ]
    for old in (space(enforce="restricted"), space(enforce="restricted", warn="baseline")):
        write = request("Namespace", space(enforce="restricted"), UPDATE, old)
        assert (admit(write, view), write.warnings) == (None, [])


def test_labels_that_mean_nothing_are_refused_once() -> None:
    bad = space(enforce="silly", warn_version="1.2")
    refused = admit(request("Namespace", bad), View())
    assert refused is not None
    assert [(cause.field, cause.reason) for cause in refused.causes] == [
        ("metadata.labels[pod-security.kubernetes.io/enforce]", "FieldValueInvalid"),
        ("metadata.labels[pod-security.kubernetes.io/warn-version]", "FieldValueInvalid"),
    ]
    assert admit(request("Namespace", bad, UPDATE, space(enforce="silly")), View()) is None
    policy, _ = policy_of(bad["metadata"]["labels"], PodSecurityLevels())
    assert policy.enforce == LevelVersion(RESTRICTED)


def test_the_configuration_is_kubernetes_own() -> None:
    config = read_config("""
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
- name: PodSecurity
  configuration:
    apiVersion: pod-security.admission.config.k8s.io/v1
    kind: PodSecurityConfiguration
    defaults: {enforce: baseline, enforce-version: v1.30, warn: restricted}
    exemptions: {usernames: [ann], namespaces: [kube-system], runtimeClasses: []}
""")
    assert (str(config.defaults.enforce), str(config.defaults.warn)) == ("baseline:v1.30", "restricted:latest")
    assert config.namespaces == {"kube-system"}
    for text, why in (
        ("{kind: PodSecurityConfiguration, defaults: {enforce: silly}}", "must be one of"),
        ("{kind: PodSecurityConfiguration, exemptions: {users: [a]}}", "unknown users"),
        ("[a]", "AdmissionConfiguration"),
    ):
        with pytest.raises(ValueError, match=why):
            read_config(text)


@pytest.mark.parametrize("metadata", [{}, {"deletionTimestamp": "2026-01-01T00:00:00Z"}])
@pytest.mark.parametrize(
    ("change", "is_refused"),
    [
        ({"containers": [{"name": "c", "image": "new"}]}, True),
        ({"initContainers": [{"name": "i", "image": "new"}]}, True),
        ({"ephemeralContainers": [{"name": "e", "image": "old"}]}, True),
        ({"nodeSelector": {"for": "a gated pod"}}, False),
        ({}, False),
    ],
)
def test_a_violating_pod_can_run_no_new_code(metadata: dict, change: dict, is_refused: bool) -> None:
    spec = {"containers": [{"name": "c", "image": "old"}], "initContainers": [{"name": "i", "image": "old"}]}
    write = request("Pod", {"spec": spec | change}, UPDATE, {"spec": spec})
    write.subject["metadata"] |= metadata
    assert (admit(write, View(space(enforce="restricted"))) is not None) == is_refused


AS_ROOT = {"runAsNonRoot": False, "runAsUser": 0}
UNMASKED = {"procMount": "Unmasked"}


@pytest.mark.parametrize(
    ("level", "version", "host_users", "security", "reasons"),
    [
        (RESTRICTED, LATEST, False, AS_ROOT, []),
        (RESTRICTED, 35, False, AS_ROOT, []),
        (RESTRICTED, 34, False, AS_ROOT, ["runAsNonRoot != true", "runAsUser=0"]),
        (RESTRICTED, LATEST, True, AS_ROOT, ["runAsNonRoot != true", "runAsUser=0"]),
        (RESTRICTED, LATEST, None, AS_ROOT, ["runAsNonRoot != true", "runAsUser=0"]),
        (BASELINE, LATEST, False, UNMASKED, []),
        (BASELINE, 34, False, UNMASKED, ["procMount"]),
        (BASELINE, LATEST, True, UNMASKED, ["procMount"]),
        (RESTRICTED, LATEST, False, UNMASKED, ["procMount"]),
        (RESTRICTED, LATEST, True, UNMASKED, ["procMount"]),
        (RESTRICTED, LATEST, False, {"privileged": True}, ["privileged"]),
    ],
)
def test_a_user_namespace_relaxes_only_the_checks_that_kubernetes_relaxes(
    level: str, version: int, host_users: bool | None, security: dict[str, Any], reasons: list[str]
) -> None:
    spec = good(security, hostUsers=host_users)
    assert [reason for reason, _ in violations(level, version, {}, spec)] == reasons
