"""Caches each Ingress's translation until the Ingress, the global settings or its namespace's regex hosts change."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from typing import NamedTuple

from steersman._reconciliation.events import EventRecorder, reference
from steersman.types.ingress import Ingress
from steersman_common.components.ingressclass import ACTOR
from steersman_control.ingress import ingresses
from steersman_control.ingress.ingresses import TranslatedIngress
from steersman_control.ingress.nginx.globalsettings import DEFAULT_SETTINGS, GlobalSettings
from steersman_control.watchdog import SET_ASIDE, WATCHDOG, Attempt, SetAsideError, StalledError

log = logging.getLogger(__name__)

TranslatedIngresses = list[tuple[Ingress, TranslatedIngress]]


class _Entry(NamedTuple):
    ingress: Ingress
    settings: GlobalSettings
    regex_hosts: frozenset[str]
    translation: TranslatedIngress


class Translations:
    """The cached translations of the served Ingresses.

    If a translation fails, the Ingress keeps its previous translation. `retry` requests another update.
    """

    def __init__(self, events: EventRecorder, retry: Callable[[], None]) -> None:
        self._events = events
        self._retry = retry
        self._settings = DEFAULT_SETTINGS
        self._entries: dict[str, _Entry] = {}

    def update(self, served: Iterable[Ingress], settings: GlobalSettings) -> TranslatedIngresses:
        """Return the served Ingresses with their translations, oldest first."""
        if settings != self._settings:
            self._settings = settings
        previous, self._entries = self._entries, {}
        for ingress in served:
            entry = previous.get(ingress.key)
            if entry is None or entry.ingress is not ingress or entry.settings is not self._settings:
                entry = self._translate(ingress, entry.regex_hosts if entry else ingresses.NO_HOSTS) or entry
            if entry is not None:
                self._entries[ingress.key] = entry
        by_namespace = ingresses.regex_hosts((entry.ingress, entry.translation) for entry in self._entries.values())
        for key, entry in self._entries.items():
            if by_namespace or entry.regex_hosts:
                hosts = entry.translation.plain_hosts & by_namespace.get(entry.ingress.namespace, ingresses.NO_HOSTS)
                if hosts != entry.regex_hosts:
                    self._entries[key] = self._translate(entry.ingress, hosts) or entry
        ordered = sorted(self._entries.items(), key=lambda item: (item[1].ingress.metadata.creation_timestamp, item[0]))
        return [(entry.ingress, entry.translation) for _, entry in ordered]

    def _translate(self, ingress: Ingress, regex_hosts: frozenset[str]) -> _Entry | None:
        try:
            # The generation would miss annotation changes.
            attempt = Attempt(ACTOR, ingress.uid, ingress.metadata.resource_version)
            translation = WATCHDOG.call(attempt, ingresses.translate, ingress, self._settings, regex_hosts)
        except SetAsideError as error:
            self._events.record(reference(ingress), "Warning", SET_ASIDE, str(error))
            return None
        except Exception as error:
            if isinstance(error, StalledError):
                self._retry()  # so that the Ingress is served or set aside
            log.exception("cannot translate Ingress %s: keeping its previous configuration", ingress.key)
            return None
        return _Entry(ingress, self._settings, regex_hosts, translation)
