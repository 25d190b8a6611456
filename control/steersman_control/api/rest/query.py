"""Parses query parameters into options of lists, watches, deletions and writes; bad ones get Kubernetes' errors.

Parameters that no handler knows are ignored, as everywhere in HTTP.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from typing import Final
from urllib.parse import unquote_plus

import msgspec

from steersman.errors import bad_request
from steersman.v1 import objects_pb2 as pb
from steersman_common.text.durations import parse_duration
from steersman_control.api.reads import paging
from steersman_control.api.writes.parameters import MAX_INT64, PROPAGATION
from steersman_control.registry.fielderrors import ErrorList

Query = Mapping[str, str]
EMPTY: Final[Query] = {}
MAX_PARAMETERS: Final = 1000
MANAGER_LIMIT: Final = 128  # characters of fieldManager
DEFAULT_TIMEOUT_S: Final = 60.0  # for a request other than a watch; clients can ask for less with `timeout`
META_GROUP: Final = "meta.k8s.io"
EXACT, NOT_OLDER = "Exact", "NotOlderThan"

_FALSE: Final = frozenset(("0", "f", "false"))
_VALIDATION: Final = {
    "Ignore": pb.WriteOptions.IGNORE,
    "Warn": pb.WriteOptions.WARN,
    "Strict": pb.WriteOptions.STRICT,
    "": pb.WriteOptions.WARN,  # Kubernetes' default
}


def parse(text: str) -> Query:
    """Parse a query string. If a parameter is repeated, its first value is used. Raises ApiError 400."""
    if not text:
        return EMPTY
    pairs = text.split("&")  # parse_qsl takes three times as long
    if len(pairs) > MAX_PARAMETERS:
        raise bad_request(f"invalid query string: it has more than {MAX_PARAMETERS} parameters")
    parameters = {}
    for pair in filter(None, reversed(pairs)):
        name, _, value = pair.partition("=")
        if "%" in pair or "+" in pair:
            name, value = unquote_plus(name), unquote_plus(value)
        parameters[name] = value
    return parameters


def flag(query: Query, name: str) -> bool | None:
    """Return a boolean parameter, or None if it is absent."""
    value = query.get(name)
    if value is None:
        return None
    return value.lower() not in _FALSE  # Kubernetes takes every other value for true


def number(query: Query, name: str) -> int | None:
    """Return an integer parameter, or None if it is absent or empty. Raises ApiError 400."""
    value = query.get(name)
    if not value:
        return None
    try:
        parsed = int(value)
        if abs(parsed) > MAX_INT64:
            raise ValueError("the value does not fit into 64 bits")
        return parsed
    except ValueError:
        raise bad_request(f'strconv.ParseInt: parsing "{value}": invalid syntax: {name} must be an integer') from None


def timeout(query: Query) -> float:
    """Return the request's timeout in seconds, at most the default. Raises ApiError 400."""
    value = query.get("timeout")
    if not value:
        return DEFAULT_TIMEOUT_S
    try:
        seconds = parse_duration(value)
    except ValueError as error:
        raise bad_request(f"invalid timeout specified in the request URL: {error}") from None
    return min(seconds, DEFAULT_TIMEOUT_S) or DEFAULT_TIMEOUT_S


class ListOptions(msgspec.Struct, frozen=True):
    """The options of a list, a watch or a collection delete.

    Attributes:
        revision: `resourceVersion`, or None if it is not set.
        match: `resourceVersionMatch`.
        timeout_s: `timeoutSeconds`, or None if it is not set.
    """

    labels: str = ""
    fields: str = ""
    limit: int = 0
    continue_token: str = ""
    revision: int | None = None
    match: str = ""
    watch: bool = False
    bookmarks: bool = False
    initial_events: bool | None = None
    timeout_s: int | None = None


_NO_OPTIONS: Final = ListOptions()


def list_options(query: Query, *, watch: bool = False) -> ListOptions:
    """Parse and validate list options. Raises ApiError 400 or 422."""
    if not query and not watch:
        return _NO_OPTIONS
    revision = query.get("resourceVersion", "")
    options = ListOptions(
        labels=query.get("labelSelector", ""),
        fields=query.get("fieldSelector", ""),
        limit=max(0, number(query, "limit") or 0),
        continue_token=query.get("continue", ""),
        revision=int(revision) if _is_revision(revision) else None,
        match=query.get("resourceVersionMatch", ""),
        watch=watch or bool(flag(query, "watch")),
        bookmarks=bool(flag(query, "allowWatchBookmarks")),
        initial_events=flag(query, "sendInitialEvents"),
        timeout_s=number(query, "timeoutSeconds"),
    )
    _check_watch(options) if options.watch else _check_list(options, revision)
    if revision and options.revision is None:
        raise bad_request(f'Invalid value: "{revision}": resourceVersion must be a number returned by this server')
    if options.continue_token and not options.watch:
        paging.decode(options.continue_token)
        if options.revision:
            raise bad_request("specifying resource version is not allowed when using continue")
    return options


def _is_revision(text: str) -> bool:
    return text.isdecimal() and text.isascii() and len(text) <= 19


def _check_list(options: ListOptions, revision: str) -> None:
    """Check which options may be combined (KEP 2340 and 3157)."""
    errors = ErrorList()
    if options.initial_events is not None:
        errors.forbidden("sendInitialEvents", "sendInitialEvents is forbidden for list")
    if options.match:
        if not revision:
            errors.forbidden(
                "resourceVersionMatch", "resourceVersionMatch is forbidden unless resourceVersion is provided"
            )
        if options.continue_token:
            errors.forbidden("resourceVersionMatch", "resourceVersionMatch is forbidden when continue is provided")
        if options.match not in (EXACT, NOT_OLDER):
            errors.unsupported("resourceVersionMatch", options.match, (EXACT, NOT_OLDER))
        if options.match == EXACT and options.revision == 0:
            errors.forbidden(
                "resourceVersionMatch", 'resourceVersionMatch "exact" is forbidden for resourceVersion "0"'
            )
    errors.refuse("ListOptions", "", META_GROUP)


def _check_watch(options: ListOptions) -> None:
    errors = ErrorList()
    if options.match:
        if options.initial_events is None:
            errors.forbidden(
                "resourceVersionMatch",
                "resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided",
            )
        elif options.match != NOT_OLDER:
            errors.unsupported("resourceVersionMatch", options.match, (NOT_OLDER,))
    elif options.initial_events is not None:
        errors.forbidden(
            "resourceVersionMatch", "sendInitialEvents requires setting resourceVersionMatch to NotOlderThan"
        )
    if options.continue_token:
        errors.forbidden("continue", "continue is forbidden for watch")
    errors.refuse("ListOptions", "", META_GROUP)


def write_options(query: Query, agent: str, kind: str) -> pb.WriteOptions:
    """Parse a write's options. The result may be shared, so do not modify it. Raises ApiError 422.

    `kind` names the options in errors, for example CreateOptions.
    """
    if not query:
        return _plain_options(agent)
    options = pb.WriteOptions(field_validation=pb.WriteOptions.WARN, client=agent)
    errors = ErrorList()
    dry_run, validation = query.get("dryRun", ""), query.get("fieldValidation", "")
    manager = query.get("fieldManager", "")
    if dry_run not in ("", "All"):
        errors.unsupported("dryRun", dry_run, ("All",))
    if validation not in _VALIDATION:
        errors.unsupported("fieldValidation", validation, ("Ignore", "Strict", "Warn"))
    if len(manager) > MANAGER_LIMIT:
        errors.too_long("fieldManager", MANAGER_LIMIT)
    if not manager.isprintable():
        errors.invalid("fieldManager", manager, "should only contain printable characters")
    errors.refuse(kind, "", META_GROUP)
    options.dry_run = dry_run == "All"
    options.field_validation = _VALIDATION[validation]
    options.field_manager = manager
    return options


@lru_cache(maxsize=64)
def _plain_options(agent: str) -> pb.WriteOptions:
    """Return the default options."""
    return pb.WriteOptions(field_validation=pb.WriteOptions.WARN, client=agent)


def propagation(policy: str, orphan: bool | None) -> pb.DeleteRequest.Propagation.ValueType:
    """Return a deletion's propagation policy. Raises ApiError 422."""
    errors = ErrorList()
    if policy and orphan is not None:
        errors.invalid("propagationPolicy", policy, "orphanDependents and deletionPropagation cannot be both set")
    if policy not in PROPAGATION:
        errors.unsupported("propagationPolicy", policy, ("Background", "Foreground", "Orphan"))
    errors.refuse("DeleteOptions", "", META_GROUP)
    if orphan is not None:
        return pb.DeleteRequest.ORPHAN if orphan else pb.DeleteRequest.BACKGROUND
    return PROPAGATION[policy]
