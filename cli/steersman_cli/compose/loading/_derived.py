"""Turns a project's jobs, and the steps that run before a service, into services. Their containers need no other rules.

A step of `pre_start` or of Uncloud's `x-pre_deploy` becomes a migration. It mounts its service's volumes, has that
service's dependencies, and is awaited by it. The key STEP describes it. A job keeps its `triggers`. A job without a
schedule is like a service of a disabled profile: only a command that names it runs it.

docker-compose 5.6 reads the `env_file` and keeps the volumes, networks and secrets only of services. So it gets the new
services in an override file, and resolves the project once more.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Any, Final

from steersman.document import Document
from steersman_cli.compose.loading import _uncloud
from steersman_cli.compose.loading._uncloud import DefinitionError
from steersman_common.text.durations import parse_duration

STEP: Final = "x-step"  # {"service": NAME, "key": PRE_START or PRE_DEPLOY, "timeout_s": SECONDS or None}
TRIGGERS: Final = "triggers"
PRE_START: Final = "pre_start"
PRE_DEPLOY: Final = "x-pre_deploy"
PRE_DEPLOY_TIMEOUT: Final = "5m"  # Uncloud's default
_NAME_PREFIX_MAX: Final = 48  # characters of a service's name in its steps' names, which are label values
_JOB_NAME_MAX: Final = 52  # the limit of a CronJob
_ALIAS_PREFIX: Final = "steer-derived-"
_PRE_DEPLOY_KEYS: Final = ("command", "environment", "privileged", "timeout", "user")
# docker-compose would refuse these keys of a new service, or make a step depend on the service whose volumes it mounts.
_OWN_KEYS: Final = (STEP, TRIGGERS, "per_replica", "depends_on", "volumes_from")
# What a service has besides the settings of its container.
_SERVICE_KEYS: Final = (
    "attach",
    "build",
    "container_name",
    "deploy",
    "develop",
    "expose",
    "external_links",
    "links",
    "ports",
    "post_start",
    "pre_start",
    "pre_stop",
    "profiles",
    "provider",
    "scale",
    "stdin_open",
    "tty",
)


def expanded(
    document: Document,
    inactive: Mapping[str, Document],
    named: Collection[str],
    resolve: Callable[[Document], Document],
) -> tuple[Document, dict[str, Document]]:
    """Return a project's document with the new services, and its inactive services. Raises ValueError and ComposeError.

    `inactive` has the services and jobs of disabled profiles. `named` are the names on the command line. `resolve`
    returns the project with further services.
    """
    services, jobs = document.get("services") or {}, document.get("jobs") or {}
    enabled = _enabled_jobs(jobs, named)
    for name, job in jobs.items():
        if is_scheduled(job) and len(name) > _JOB_NAME_MAX:
            raise DefinitionError(("jobs", name), f"the name of a scheduled job has at most {_JOB_NAME_MAX} characters")
    added = {name: _job(job) for name, job in jobs.items() if name in enabled}
    disabled = {**inactive, **{name: job for name, job in jobs.items() if name not in enabled}}
    last_steps = {}
    for owners, target in ((services, added), (inactive, disabled)):
        for name, service in owners.items():
            for step_name, step in _steps(document["name"], name, service):
                if any(step_name in taken for taken in (services, added, disabled)):
                    problem = f"its step would be named {step_name}, like another service: rename one"
                    raise DefinitionError(("services", name, step[STEP]["key"]), problem)
                target[step_name] = step
                last_steps[name] = step_name
    if not added:
        return _without(document, ["jobs"]), disabled
    # A service may not have the name of a job.
    resolved = resolve({_ALIAS_PREFIX + name: _for_compose(service) for name, service in added.items()})
    result = {}
    for name, service in services.items():
        result[name] = _without(service, [PRE_START, PRE_DEPLOY])
        if name in last_steps:
            result[name]["depends_on"] = service.get("depends_on", {}) | _after(last_steps[name])
    for name, service in added.items():
        result[name] = resolved["services"][_ALIAS_PREFIX + name] | _kept_from_compose(service)
    return _without(resolved, ["jobs"]) | {"services": result}, disabled


def is_scheduled(service: Document) -> bool:
    return bool(service.get(TRIGGERS, {}).get("schedule"))


def allows_run(service: Document) -> bool:
    """Whether anything but its schedule may start a service or a job."""
    return str(service.get(TRIGGERS, {}).get("manual")).lower() != "false"


def _enabled_jobs(jobs: Mapping[str, Document], named: Collection[str]) -> list[str]:
    """Return the scheduled and the named jobs, and the jobs that these depend on. A service cannot depend on one."""
    enabled = [name for name, job in jobs.items() if is_scheduled(job) or name in named]
    for name in enabled:  # the list grows
        for other in sorted(jobs.keys() & (jobs[name].get("depends_on") or {})):
            if is_scheduled(jobs[other]) or not allows_run(jobs[other]):
                problem = f"only its schedule starts the job {other}, so nothing can wait for it"
                raise DefinitionError(("jobs", name, "depends_on", other), problem)
            if other not in enabled:
                enabled.append(other)
    return enabled


def _job(job: Document) -> Document:
    return _without(job, ["profiles"]) | {"restart": "no"}


def _steps(project: str, name: str, service: Document) -> Iterator[tuple[str, Document]]:
    """Yield a service's steps with their names, in the order in which they run."""
    hooks: list[tuple[str, str, Document, float | None]] = []
    if service.get(PRE_DEPLOY) is not None:
        hooks.append(("pre-deploy", PRE_DEPLOY, *_pre_deploy(name, service)))
    for number, hook in enumerate(service.get(PRE_START) or (), 1):  # docker-compose has completed it from the service
        hooks.append((f"pre-start-{number}", PRE_START, hook, None))
    dependencies = {other: _without(each, ["restart"]) for other, each in (service.get("depends_on") or {}).items()}
    for suffix, key, hook, timeout_s in hooks:
        step = hook | {
            STEP: {"service": name, "key": key, "timeout_s": timeout_s},
            "image": hook.get("image") or service.get("image") or f"{project}-{name}",
            "restart": "no",
            "healthcheck": {"disable": True},
            "depends_on": dependencies,
            "volumes_from": [name, *_own_items(hook, service, "volumes_from")],
            "deploy": _deploy(service, key),
        }
        if hook.get("networks"):  # the service's aliases and addresses are not the step's
            step["networks"] = dict.fromkeys(hook["networks"])
        step_name = f"{name[:_NAME_PREFIX_MAX]}-{suffix}"
        yield step_name, step
        dependencies = dependencies | _after(step_name)


def _own_items(hook: Document, service: Document, key: str) -> list[Any]:
    return [item for item in hook.get(key) or () if item not in (service.get(key) or ())]


def _deploy(service: Document, key: str) -> Document:
    """A step runs where its service may. Uncloud also gives it the service's limits."""
    deploy = service.get("deploy") or {}
    section = {"placement": {"constraints": (deploy.get("placement") or {}).get("constraints") or []}}
    if key == PRE_DEPLOY and (limits := (deploy.get("resources") or {}).get("limits")):
        section["resources"] = {"limits": limits}
    return section


def _pre_deploy(name: str, service: Document) -> tuple[Document, float]:
    """Return the container of a service's `x-pre_deploy`, and its timeout in seconds."""
    hook, path = service[PRE_DEPLOY], ("services", name, PRE_DEPLOY)
    if not isinstance(hook, dict) or not hook.get("command"):
        raise DefinitionError(path, "it needs a `command`")
    if unknown := [key for key in hook if key not in _PRE_DEPLOY_KEYS]:
        raise DefinitionError((*path, str(unknown[0])), f"the key is not one of {', '.join(_PRE_DEPLOY_KEYS)}")
    try:
        timeout_s = parse_duration(str(hook.get("timeout") or PRE_DEPLOY_TIMEOUT), default_unit="s")
    except ValueError as error:
        raise DefinitionError((*path, "timeout"), str(error)) from None
    variables = hook.get("environment") or {}
    if isinstance(variables, list):
        pairs = (str(entry).partition("=") for entry in variables)
        variables = {variable: value if equals else None for variable, equals, value in pairs}
    if not isinstance(variables, dict):
        raise DefinitionError((*path, "environment"), "it must be a mapping, or a list of NAME=VALUE")
    container = {key: value for key, value in service.items() if key not in _SERVICE_KEYS and not key.startswith("x-")}
    container["volumes"] = [mount for mount in service.get("volumes") or () if mount["type"] == "tmpfs"]
    container |= {key: hook[key] for key in ("command", "privileged") if hook.get(key) is not None}
    if hook.get("user") not in (None, ""):
        container["user"] = str(hook["user"])
    container["environment"] = {**(service.get("environment") or {}), **variables, _uncloud.HOOK_VARIABLE: "true"}
    return container, timeout_s


def _after(step: str) -> Document:
    return {step: {"condition": "service_completed_successfully", "required": True}}


def _kept_from_compose(service: Document) -> Document:
    return {key: service[key] for key in _OWN_KEYS if key in service}


def _for_compose(service: Document) -> Document:
    hidden = _kept_from_compose(service)
    return {key: value for key, value in service.items() if key not in hidden and value is not None}


def _without(mapping: Document, keys: Collection[str]) -> Document:
    return {key: value for key, value in mapping.items() if key not in keys}
