"""Reads the settings of kube-vip and Traefik from their containers' variables and flags.

Sources: kube-vip's cmd/kube-vip.go, pkg/kubevip/config_environment.go and pkg/services/watch_services.go.
"""

from __future__ import annotations

import re
from typing import Final

from steersman_common.foreign.fields import Manifest, select, text

TRUE: Final = ("1", "t", "true")  # as Go's strconv.ParseBool
REFERENCE: Final = "$("  # starts a reference to another variable, whose value is not known here
NGINX_PROVIDER: Final = "providers.kubernetesingressnginx"
ENTRY_POINT_MIDDLEWARES: Final = re.compile(r"entrypoints\..*\.middlewares(\[\d+\])?")


def kube_vip_may_claim(container: Manifest) -> bool:
    """Whether kube-vip may claim the Services that have no class.

    A setting that comes from elsewhere counts as yes, because the other mistake takes nodes off the network.
    """
    variables = _variables(container)
    flags = _flags(container)
    if variables.get("svc_enable"):
        is_in_service_mode = _may_be_true(variables["svc_enable"])
    elif select(container, "envFrom") or "--config-file" in flags:  # either overrides --services=false
        is_in_service_mode = True
    elif "--services" in flags:
        is_in_service_mode = _may_be_true(flags["--services"])
    else:
        is_in_service_mode = "config_file" in variables
    return is_in_service_mode and not _takes_only_its_class(container)


def _takes_only_its_class(container: Manifest) -> bool:
    variables = _variables(container)
    flags = _flags(container)
    if select(container, "envFrom") or "" in (variables.get("lb_class_name"), flags.get("--lbClassName")):
        return False
    if variables.get("svc_enable") and variables.get("lb_class_only"):  # the latter is read only with the former
        return variables["lb_class_only"].lower() in TRUE
    return flags.get("--lbClassOnly", "").lower() in TRUE


def traefik_has_nginx_provider(container: Manifest) -> bool:
    """Whether Traefik is known to take the Ingresses of ingress-nginx. Any option of a provider enables it."""
    options = _traefik_options(container)
    if NGINX_PROVIDER in options:
        return options[NGINX_PROVIDER].lower() in TRUE
    return any(option.startswith(f"{NGINX_PROVIDER}.") for option in options)


def traefik_entry_point_middlewares(container: Manifest) -> list[str]:
    """Return the options with which Traefik puts middlewares, such as a login, in front of all Ingresses."""
    options = _traefik_options(container)
    return [name for name, value in options.items() if value and ENTRY_POINT_MIDDLEWARES.fullmatch(name)]


def _traefik_options(container: Manifest) -> dict[str, str]:
    options = {flag.removeprefix("--").lower(): value for flag, value in _flags(container).items()}
    for name, value in _variables(container).items():
        if name.startswith("TRAEFIK_"):
            options[name.removeprefix("TRAEFIK_").lower().replace("_", ".")] = value
    return options


def _may_be_true(value: str) -> bool:
    return REFERENCE in value or value.lower() in TRUE


def _variables(container: Manifest) -> dict[str, str]:
    variables = {}
    for variable in select(container, "env"):
        variables[text(variable, "name")] = REFERENCE if "valueFrom" in variable else text(variable, "value")
    return variables


def _flags(container: Manifest) -> dict[str, str]:
    """Return each flag's last value, which is "true" if it has no equals sign. A shell's script is split into words."""
    flags = {}
    for word in " ".join((*select(container, "command"), *select(container, "args"))).split():
        flag, has_value, value = word.partition("=")
        flags[flag] = value if has_value else "true"
    return flags
