"""A namespace's PodSecurity level and version for each of the three modes, from its labels and the configuration.

`enforce` refuses pods, `audit` notes them in the audit log, `warn` warns the client. Anything that a namespace leaves
unset comes from the operator's configuration (`--admission-control-config-file`, as for Kubernetes' API server). The
default level is `privileged`.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final

from steersman import goyaml
from steersman_common.pods.securitystandards import BASELINE, LATEST, PRIVILEGED, RESTRICTED

PREFIX: Final = "pod-security.kubernetes.io/"
MODES: Final = ("enforce", "audit", "warn")
LEVELS: Final = (PRIVILEGED, BASELINE, RESTRICTED)  # from least to most restrictive
_VERSION = re.compile(r"v1\.(0|[1-9][0-9]*)")

Problem = tuple[str, str, str]  # label, its value, what is wrong


@dataclass(frozen=True, slots=True)
class LevelVersion:
    """A PodSecurity level, pinned to a minor version of Kubernetes."""

    level: str = PRIVILEGED
    version: int = LATEST

    def __str__(self) -> str:
        return f"{self.level}:{'latest' if self.version == LATEST else f'v1.{self.version}'}"

    @property
    def rank(self) -> int:
        return LEVELS.index(self.level)


@dataclass(frozen=True, slots=True)
class PodSecurityLevels:
    """The level of each of the three modes."""

    enforce: LevelVersion = field(default_factory=LevelVersion)
    audit: LevelVersion = field(default_factory=LevelVersion)
    warn: LevelVersion = field(default_factory=LevelVersion)

    @property
    def is_privileged(self) -> bool:
        """Whether all modes allow everything."""
        return all(getattr(self, mode).level == PRIVILEGED for mode in MODES)


@dataclass(frozen=True, slots=True)
class PodSecurityConfig:
    """The operator's default levels and exemptions."""

    defaults: PodSecurityLevels = field(default_factory=PodSecurityLevels)
    usernames: frozenset[str] = frozenset()
    namespaces: frozenset[str] = frozenset()
    runtime_classes: frozenset[str] = frozenset()


def policy_of(labels: Mapping[str, str], defaults: PodSecurityLevels) -> tuple[PodSecurityLevels, list[Problem]]:
    """Return a namespace's policy, and the errors in its labels.

    An invalid level means `restricted` for enforce, and `privileged` for audit and warn.

    If a namespace sets `enforce` but not `warn`, it warns at that level too (if stricter than the default), so that
    authors of workloads are warned.
    """
    errors: list[Problem] = []
    levels: dict[str, LevelVersion] = {}
    for mode in MODES:
        fallback: LevelVersion = getattr(defaults, mode)
        level, version = fallback.level, fallback.version
        label = f"{PREFIX}{mode}"
        if label in labels:
            level = labels[label]
            if level not in LEVELS:
                errors.append((label, level, f"must be one of {', '.join(LEVELS)}"))
                level = RESTRICTED if mode == "enforce" else PRIVILEGED
        elif mode == "warn" and f"{PREFIX}enforce" in labels and levels["enforce"].rank > fallback.rank:
            level, version = levels["enforce"].level, levels["enforce"].version
        label = f"{label}-version"
        if label in labels:
            version_or_none = version_of(labels[label])
            if version_or_none is None:
                errors.append((label, labels[label], 'must be "latest" or "v1.x"'))
            version = LATEST if version_or_none is None else version_or_none
        levels[mode] = LevelVersion(level, version)
    return PodSecurityLevels(**levels), errors


def version_of(text: str) -> int | None:
    """Parse `latest` or `v1.30` into a minor version. Return None if the text is invalid."""
    if text == "latest":
        return LATEST
    match = _VERSION.fullmatch(text)
    return int(match[1]) if match else None


def read_config(text: str, base: PodSecurityConfig | None = None) -> PodSecurityConfig:
    """Parse a PodSecurityConfiguration from YAML, by itself or inside an AdmissionConfiguration.

    Modes and lists of exemptions that the text does not set are taken from `base`.

    Raises:
        ValueError: The text is not such a configuration, or has an unknown or invalid setting.
    """
    base = base or PodSecurityConfig()
    try:
        document = goyaml.load(text) or {}
    except ValueError as error:
        raise ValueError(f"invalid YAML: {error}") from None
    if not isinstance(document, dict):
        raise ValueError("kind must be AdmissionConfiguration")
    if document.get("kind") == "AdmissionConfiguration":
        plugins = {plugin.get("name"): plugin.get("configuration") for plugin in document.get("plugins") or ()}
        if "PodSecurity" not in plugins:
            return base
        document = plugins["PodSecurity"] or {}
    if document.get("kind") != "PodSecurityConfiguration":
        raise ValueError("PodSecurity's configuration must be of kind PodSecurityConfiguration")
    defaults = document.get("defaults") or {}
    known = {f"{mode}{suffix}" for mode in MODES for suffix in ("", "-version")}
    if unknown := sorted(set(defaults) - known):
        raise ValueError(f"defaults: unknown {', '.join(unknown)}")
    labels = {f"{PREFIX}{name}": str(value) for name, value in defaults.items()}
    policy, errors = policy_of({f"{PREFIX}warn": base.defaults.warn.level} | labels, base.defaults)
    if errors:
        raise ValueError(
            "; ".join(f"defaults: {label.removeprefix(PREFIX)}: {problem}" for label, _, problem in errors)
        )
    return replace(base, defaults=policy, **_exemptions(document.get("exemptions") or {}))


def _exemptions(exemptions: Mapping[str, Any]) -> dict[str, frozenset[str]]:
    names = {"usernames": "usernames", "namespaces": "namespaces", "runtimeClasses": "runtime_classes"}
    if unknown := sorted(set(exemptions) - set(names)):
        raise ValueError(f"exemptions: unknown {', '.join(unknown)}")
    return {
        attribute: frozenset(map(str, exemptions.get(key) or ()))
        for key, attribute in names.items()
        if key in exemptions
    }
