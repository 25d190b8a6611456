"""Explains why RBAC denies a request: which role nearly allows it, and which commands grant the right."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Final

from steersman.document import Document
from steersman.types import Pod
from steersman_common.text.shell import shell_join
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.clues import spelling
from steersman_control.insight.why.cluster.view import View, per_view
from steersman_control.insight.why.explanation import Explanation, Field, listed, wrong
from steersman_control.insight.why.fixes import Advice, Reason

DENIAL: Final = re.compile(
    r'User "(?P<user>[^"]+)" cannot (?P<verb>\w+) resource "(?P<resource>[\w./*-]+)" in API group "(?P<group>[\w.*-]*)"'
    r'(?: in the namespace "(?P<namespace>[\w-]+)"| at the cluster scope)'
)
DEFAULT_ROLES: Final = ("view", "edit", "admin")  # roles that every cluster has, the weakest first


def reason(view: View, denial: re.Match[str]) -> Reason:
    """The cause and the remedy for a match of DENIAL."""
    user = denial["user"]
    verb = denial["verb"]
    resource = denial["resource"]
    group = denial["group"]
    namespace = denial["namespace"] or ""
    target = f"{resource}.{group}" if group else resource
    place = f"in namespace {namespace}" if namespace else "at cluster scope"
    account = user.removeprefix("system:serviceaccount:")
    identity = f"service account {account.replace(':', '/')}" if account != user else f"user {user}"
    cause = Cause(
        "rbac-denied",
        "{identity} is not bound to a role that allows it to {verb} {target} {place}",
        identity=identity,
        verb=verb,
        target=target,
        place=place,
    )
    if near_miss := _near_miss(view, denial):
        mistake, _ = near_miss
        cause = mistake.wrapped(
            "{identity} may not {verb} {target} {place}: {cause}",
            identity=identity,
            verb=verb,
            target=target,
            place=place,
        )
    subject = ["--serviceaccount" if account != user else "--user", account]
    scope, namespace_flag = ("", ["-n", namespace]) if namespace else ("cluster", [])
    plural, slash, subresource = resource.partition("/")
    name = re.sub(r"[^a-z0-9]+", "-", f"{account.rpartition(':')[2]} {verb} {resource}".lower()).strip("-")
    bind = ["steer", "create", f"{scope}rolebinding", name, *namespace_flag]
    if role := _role(view, verb, group, resource):
        command = shell_join([*bind, "--clusterrole", role, *subject])
        return cause, Advice(f"ask an administrator to grant the role {role}", command, namespace)
    qualified = f"{plural}{'.' if group else ''}{group}{slash}{subresource}"
    create = ["steer", "create", f"{scope}role", name, *namespace_flag, "--verb", verb, "--resource", qualified]
    command = " && ".join(map(shell_join, (create, [*bind, f"--{scope}role", name, *subject])))
    return cause, Advice("ask an administrator to grant this right", command, namespace)


def logged_denial(view: View, pod: Pod, line: str) -> Explanation | None:
    """Explain a denial in a log. A pod can log anything, so it gets no command that grants more than its team has."""
    denial = DENIAL.search(line.replace('\\"', '"'))  # structured logs escape the quotes
    if denial is None:
        return None
    near_miss = _near_miss(view, denial)
    if near_miss and near_miss[0].code == "allowed-since":
        return None  # the log is out of date
    cause, remedy = reason(view, denial)
    is_own = denial["user"].startswith(f"system:serviceaccount:{pod.namespace}:")
    if isinstance(remedy, Advice) and not (is_own and remedy.namespace == pod.namespace and _is_modest(view, denial)):
        remedy = f"{remedy.text}, if the pod should have this access"
    if near_miss:
        remedy = near_miss[1]
    elsewhere = f"'{denial['namespace']}'" if denial["namespace"] not in (None, pod.namespace) else ""
    fields = [] if near_miss else [Field("serviceAccountName")]
    return replace(wrong("", cause, remedy, *fields), error=f"RoleBinding {elsewhere}")


def _is_modest(view: View, denial: re.Match[str]) -> bool:
    """Whether granting a denied request gives no more than the role edit, or the right to read one resource."""
    if role := _role(view, denial["verb"], denial["group"], denial["resource"]):
        return role != "admin"
    return denial["verb"] in ("get", "list", "watch") and "*" not in denial["resource"] + denial["group"]


def _role(view: View, verb: str, group: str, resource: str) -> str:
    """Return the least privileged default role that allows a request, or ""."""
    for name in DEFAULT_ROLES:
        rules = (view.get("ClusterRole", "", name) or {}).get("rules") or ()
        if any(not _mismatches(rule, verb, group, resource) for rule in rules):
            return name
    return ""


def _mismatches(rule: Document, verb: str, group: str, resource: str) -> list[str]:
    """The fields of a rule that keep it from allowing a request for any object."""
    required = (("verbs", verb), ("apiGroups", group), ("resources", resource))
    fields = [field for field, value in required if not {value, "*"} & set(rule.get(field) or ())]
    return [*fields, "resourceNames"] if rule.get("resourceNames") else fields


@per_view
def _near_miss(view: View, denial: re.Match[str]) -> Reason | None:
    """What is wrong with a binding that was probably meant to allow the request, and how to correct it."""
    user = denial["user"]
    namespace = denial["namespace"] or ""
    request = denial["verb"], denial["group"], denial["resource"]
    *account_namespace, name = user.removeprefix("system:serviceaccount:").split(":")
    bindings = [*view.list("ClusterRoleBinding"), *(view.list("RoleBinding") or view.list("RoleBinding", namespace))]
    for binding in bindings:
        subjects = [
            subject
            for subject in binding.get("subjects") or ()
            if subject["name"] == user or spelling.is_similar(subject["name"], name)
        ]
        if not subjects:
            continue
        binding_namespace = binding["metadata"].get("namespace", "")
        reference = binding["roleRef"]
        title = f"{binding['kind']} {binding['metadata']['name']}"
        role = f"{reference['kind']} {reference['name']}"
        role_namespace = binding_namespace if reference["kind"] == "Role" else ""
        rules = (view.get(reference["kind"], role_namespace, reference["name"]) or {}).get("rules") or ()
        allows = any(not _mismatches(rule, *request) for rule in rules)
        needed = f"a RoleBinding in namespace {namespace}" if namespace else "a ClusterRoleBinding"
        applies = binding_namespace in ("", namespace)
        if not any(_user_of(subject, binding_namespace) == user for subject in subjects):
            if allows and applies and account_namespace:
                cause = Cause(
                    "binding-wrong-subject",
                    "the subject of {binding} is {subject}, not {user}",
                    binding=title,
                    subject=_user_of(subjects[0], binding_namespace),
                    user=user,
                )
                return cause, f"set that subject to the name {name} and the namespace {account_namespace[0]}"
        elif not applies:
            if allows:
                cause = Cause(
                    "binding-wrong-namespace",
                    "{binding} grants it only in namespace {namespace}",
                    binding=title,
                    namespace=binding_namespace,
                )
                return cause, f"add {needed} too"
        elif allows:
            return Cause("allowed-since", "a binding has allowed it since"), "try again"
        elif view.is_missing(reference["kind"], role_namespace, reference["name"]):
            cause = Cause(
                "role-not-found",
                "the roleRef of {binding} refers to {role}, which does not exist",
                binding=title,
                role=role,
            )
            return cause, "create that role, or recreate the binding with another roleRef"
        else:
            for rule in rules:
                fields = _mismatches(rule, *request)
                if len(fields) == 1 and (fields != ["resources"] or len(rules) == 1):
                    values = listed(f'"{value}"' for value in rule.get(fields[0]) or ())
                    cause = Cause(
                        "role-too-narrow",
                        "the closest rule of {role} has only the {field} {values}",
                        role=role,
                        field=fields[0],
                        values=values,
                    )
                    return (
                        cause,
                        f"add what is missing to the {fields[0]} of that rule, if the pod should have this access",
                    )
    return None


def _user_of(subject: Document, binding_namespace: str) -> str:
    if subject["kind"] != "ServiceAccount":
        return str(subject["name"])
    return f"system:serviceaccount:{subject.get('namespace') or binding_namespace}:{subject['name']}"
