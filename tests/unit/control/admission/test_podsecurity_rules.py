"""Pod Security's wording for several offenders, what each check allows, and the levels that labels and files give."""

import pytest

from steersman_common.pods.securitystandards import BASELINE, LATEST, RESTRICTED, violations
from steersman_control.admission import UPDATE, Config, Request, podsecurity
from steersman_control.admission.podsecuritylevels import (
    PREFIX,
    PodSecurityConfig,
    PodSecurityLevels,
    policy_of,
    read_config,
)
from steersman_control.ca.identity import Caller
from steersman_control.registry import REGISTRY
from tests.unit.control.admission.conftest import cluster, document, verdict

APPARMOR = "container.apparmor.security.beta.kubernetes.io/"
SECCOMP = "container.seccomp.security.alpha.kubernetes.io/"
BOTH = 'containers "a", "b"'


def two(first, second, field="securityContext", **spec):
    return {"containers": [{"name": "a", field: first}, {"name": "b", field: second}], **spec}


def everywhere(security):
    return two(security, security, securityContext=security)


@pytest.mark.parametrize(
    ("spec", "reason", "detail"),
    [
        (two({"appArmorProfile": {"type": "Unconfined"}}, {"appArmorProfile": {"type": "Other"}}),
         "forbidden AppArmor profiles", f'{BOTH} must not set AppArmor profile type to "Other", "Unconfined"'),
        (everywhere({"appArmorProfile": {"type": "Unconfined"}}),
         "forbidden AppArmor profile", f'pod and {BOTH} must not set AppArmor profile type to "Unconfined"'),
        (two({"capabilities": {"add": ["B"]}}, {"capabilities": {"add": ["A"]}}),
         "non-default capabilities", f'{BOTH} must not include "A", "B" in securityContext.capabilities.add'),
        (two([{"hostPort": 80}], [{"hostPort": 81}], "ports"), "hostPort", f"{BOTH} use hostPorts 80, 81"),
        (two([{"hostPort": 80}], [], "ports"), "hostPort", 'container "a" uses hostPort 80'),
        (two({"httpGet": {"host": "y"}}, {"tcpSocket": {"host": "x"}}, "readinessProbe"),
         "probe or lifecycle host", f'{BOTH} use probe or lifecycle hosts "x", "y"'),
        (two({"httpGet": {"host": "x"}}, {"httpGet": {}}, "startupProbe"),
         "probe or lifecycle host", 'container "a" uses probe or lifecycle host "x"'),
        (two({}, {"postStart": {"httpGet": {"host": "x"}}}, "lifecycle"),
         "probe or lifecycle host", 'container "b" uses probe or lifecycle host "x"'),
        (everywhere({"seLinuxOptions": {"type": "x", "user": "u", "role": "r"}}), "seLinuxOptions",
         f'pod and {BOTH} set forbidden securityContext.seLinuxOptions: type "x"; user may not be set; role may not be set'),
        (two({"seLinuxOptions": {"role": "r"}}, {}),
         "seLinuxOptions", 'container "a" set forbidden securityContext.seLinuxOptions: role may not be set'),
        (everywhere({"seccompProfile": {"type": "Unconfined"}}),
         "seccompProfile", f'pod and {BOTH} must not set securityContext.seccompProfile.type to "Unconfined"'),
        (everywhere({"windowsOptions": {"hostProcess": True}}),
         "hostProcess", f"pod and {BOTH} must not set securityContext.windowsOptions.hostProcess=true"),
        ({"securityContext": {"sysctls": [{"name": "b"}, {"name": "a"}]}}, "forbidden sysctls", "b, a"),
    ],
)  # fmt: skip
def test_a_violation_of_the_baseline_names_all_offenders(spec, reason, detail):
    assert violations(BASELINE, LATEST, {}, spec) == [(reason, detail)]


@pytest.mark.parametrize(
    ("spec", "reason", "detail"),
    [
        (everywhere({"runAsNonRoot": False}), "runAsNonRoot != true",
         f"pod and {BOTH} must not set securityContext.runAsNonRoot=false"),
        (everywhere({"runAsUser": 0}), "runAsUser=0", f"pod and {BOTH} must not set runAsUser=0"),
        (everywhere({}), "allowPrivilegeEscalation != false", f"{BOTH} must set securityContext.allowPrivilegeEscalation=false"),
        (two({"seccompProfile": {"type": "Unconfined"}}, {}), "seccompProfile",
         'container "a" must not set securityContext.seccompProfile.type to "Unconfined"'),
        ({"volumes": [{"name": "v", "secret": None}]}, "restricted volume types",
         'volume "v" uses restricted volume type "unknown"'),
    ],
)  # fmt: skip
def test_a_violation_of_the_restricted_level_names_all_offenders(spec, reason, detail):
    assert dict(violations(RESTRICTED, LATEST, {}, spec))[reason] == detail


@pytest.mark.parametrize(
    "security",
    [
        {"appArmorProfile": {"type": "Localhost"}, "procMount": "Default", "seLinuxOptions": {"level": "s0"}},
        {"appArmorProfile": {"type": "RuntimeDefault"}, "procMount": "", "seLinuxOptions": {"type": "container_t"}},
    ],
)
def test_the_baseline_allows_the_runtimes_own_confinement(security):
    annotations = {f"{APPARMOR}a": "runtime/default", f"{APPARMOR}b": "", "other": "unconfined"}
    assert violations(BASELINE, LATEST, {"annotations": annotations}, everywhere(security)) == []


def test_the_restricted_level_lets_a_container_bind_low_ports():
    spec = everywhere({"capabilities": {"drop": ["ALL"], "add": ["NET_BIND_SERVICE"]}})
    assert "unrestricted capabilities" not in dict(violations(RESTRICTED, LATEST, {}, spec))


def test_apparmor_annotations_are_quoted_with_their_keys():
    annotations = {f"{APPARMOR}b": "y", f"{APPARMOR}a": "x"}
    detail = f'annotations must not set AppArmor profile type to "{APPARMOR}a=\\"x\\"", "{APPARMOR}b=\\"y\\""'
    assert violations(BASELINE, LATEST, {"annotations": annotations}, {}) == [("forbidden AppArmor profiles", detail)]


@pytest.mark.parametrize(
    ("values", "detail"),
    [
        (("runtime/default", "docker/default"), ""),
        (("localhost/a", "x"), f'forbidden annotation {SECCOMP}b="x"'),
        (("x", "y"), f'forbidden annotations {SECCOMP}a="x", {SECCOMP}b="y"'),
    ],
)
def test_seccomp_annotations_count_before_version_19(values, detail):
    metadata = {"annotations": {f"{SECCOMP}{name}": value for name, value in zip("ab", values, strict=True)}}
    assert violations(BASELINE, 18, metadata, two({}, {})) == ([("seccompProfile", detail)] if detail else [])


def labels(text):
    return {f"{PREFIX}{key}": value for key, value in (item.split("=") for item in text.split())}


def levels(policy):
    return f"{policy.enforce} {policy.audit} {policy.warn}".replace(":latest", "")


@pytest.mark.parametrize(
    ("text", "expected", "problem"),
    [
        ("enforce=baseline enforce-version=v1.0", "baseline:v1.0 privileged baseline:v1.0", ""),
        ("enforce=privileged enforce-version=v1.9", "privileged:v1.9 privileged privileged", ""),
        ("enforce=restricted warn=baseline warn-version=latest", "restricted privileged baseline", ""),
        ("audit=x", "privileged privileged privileged", "must be one of privileged, baseline, restricted"),
        ("audit=baseline audit-version=v1.01", "privileged baseline privileged", 'must be "latest" or "v1.x"'),
    ],
)
def test_the_levels_of_a_namespaces_labels(text, expected, problem):
    policy, problems = policy_of(labels(text), PodSecurityLevels())
    *_, (label, value) = labels(text).items()
    assert (levels(policy), problems) == (expected, [(label, value, problem)] if problem else [])


BASE = PodSecurityConfig(policy_of(labels("audit=baseline"), PodSecurityLevels())[0], usernames=frozenset(["ann"]))


def test_a_file_overrides_only_what_it_sets():
    text = "{kind: PodSecurityConfiguration, defaults: {enforce: restricted}, exemptions: {runtimeClasses: [kata]}}"
    config = read_config(text, BASE)
    assert levels(config.defaults) == "restricted baseline privileged"
    assert (config.usernames, config.runtime_classes) == ({"ann"}, {"kata"})
    assert read_config("{kind: AdmissionConfiguration, plugins: [{name: Other}]}", BASE) is BASE


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("[a]", "kind must be AdmissionConfiguration"),
        ("", "PodSecurity's configuration must be of kind PodSecurityConfiguration"),
        ("{kind: PodSecurityConfiguration, defaults: {b: x, a: x}}", "defaults: unknown a, b"),
        ("{kind: PodSecurityConfiguration, exemptions: {b: [], a: []}}", "exemptions: unknown a, b"),
        (
            "{kind: PodSecurityConfiguration, defaults: {audit: x, warn-version: x}}",
            (
                "defaults: audit: must be one of privileged, baseline, restricted; "
                'defaults: warn-version: must be "latest" or "v1.x"'
            ),
        ),
        ("{", "invalid YAML: .+"),
    ],
)
def test_an_invalid_file_is_refused_with_the_setting(text, message):
    with pytest.raises(ValueError, match=f"(?s)^{message}$"):
        read_config(text)


def namespace(text):
    return document("Namespace", "ka", {"labels": labels(text)})


def host_pod(name, **spec):
    return document("Pod", name, spec={"containers": [], "hostPID": True, **spec})


def view_of(text, *objects, **exemptions):
    config = PodSecurityConfig(**{key: frozenset([value]) for key, value in exemptions.items()})
    return cluster(*objects, namespace=namespace(text), config=Config(pod_security=config))


@pytest.mark.parametrize(
    ("before", "after", "is_checked"),
    [
        ("", "enforce=baseline", True),
        ("enforce=restricted", "enforce=baseline", False),
        ("enforce=restricted", "enforce=baseline enforce-version=v1.30", True),
        ("enforce=baseline", "enforce=privileged enforce-version=v1.30", False),
    ],
)
def test_existing_pods_are_checked_when_the_level_may_be_stricter(before, after, is_checked):
    pods = [*map(host_pod, "cab"), host_pod("0", runtimeClassName="kata")]
    elsewhere = host_pod("1") | {"metadata": {"name": "1", "namespace": "kb"}}
    view = view_of("", elsewhere, *reversed(pods), runtime_classes="kata")
    warnings = verdict(namespace(after), view, old=namespace(before)).warnings
    assert warnings[1:] == ["a (and 2 other pods): host namespaces"] * is_checked
    assert verdict(namespace(after), view).warnings == []


@pytest.mark.parametrize(("names", "is_cut"), [("ab", False), ("abc", True)])
def test_a_check_of_only_some_pods_says_so(monkeypatch, names, is_cut):
    monkeypatch.setattr(podsecurity, "MAX_PODS", 2)
    warnings = verdict(namespace("enforce=baseline"), view_of("", *map(host_pod, names)), old=namespace("")).warnings
    assert (
        warnings[:-2] == ["new PodSecurity enforce level only checked against the first 2 of 3 existing pods"] * is_cut
    )


def test_an_exempt_namespace_is_told_that_its_new_labels_are_ignored():
    view, labelled = view_of("", namespaces="ka"), namespace("enforce=baseline audit=restricted audit-version=v1.9")
    assert verdict(labelled, view).warnings == [
        (
            'namespace "ka" is exempt from Pod Security, and the policy (enforce=baseline:latest, audit=restricted:v1.9) '
            "will be ignored"
        )
    ]
    assert verdict(labelled, view, old=labelled).warnings == verdict(namespace(""), view, old=labelled).warnings == []


def test_a_label_that_becomes_invalid_is_refused_with_its_value():
    assert verdict(namespace("warn=x"), old=namespace("")).refusal == (
        f'Namespace "ka" is invalid: metadata.labels[{PREFIX}warn]: Invalid value: "x": must be one of privileged, '
        "baseline, restricted"
    )


@pytest.mark.parametrize(
    ("exemption", "noted"),
    [
        ({"namespaces": "ka"}, "namespace"),
        ({"usernames": "ann"}, "user"),
        ({"runtime_classes": "kata"}, "runtimeClass"),
    ],
)
def test_the_audit_log_notes_why_a_pod_is_exempt(exemption, noted):
    write = Request("CREATE", REGISTRY.find(kind="Pod"), host_pod("a", runtimeClassName="kata"), caller=Caller("ann"))
    assert podsecurity.admit(write, view_of("enforce=baseline", **exemption)) is None
    assert write.annotations == {f"{PREFIX}exempt": noted}


def test_a_changed_profile_annotation_is_checked_like_a_new_pod():
    old = host_pod("a") | {"spec": {}}
    new = old | {"metadata": old["metadata"] | {"annotations": {f"{APPARMOR}a": "unconfined"}}}
    write = Request(UPDATE, REGISTRY.find(kind="Pod"), new, old)
    assert "forbidden AppArmor profile" in podsecurity.admit(write, view_of("enforce=baseline")).message
