"""Builds Alertmanager's configuration from the notification settings, for Alertmanager 0.25 and later. Pure functions.

A user's own configuration keeps its routes and receivers. Steersman's routes come before them, and take only the alerts
about notifications themselves: the heartbeat, the alert of `steer monitoring test`, and that of a failing receiver.

Alertmanager's notification log suppresses an alert that it has already sent. If an outage ends while Prometheus is down,
no closing message clears that entry, and the next outage would be taken for the same. Every installation therefore
restarts Alertmanager together with Prometheus, and without that log. Alerts that still fire are then sent again.

The test alert goes to a copy of each integration. Alertmanager's log names the copy, and so tells what became of the test.

A failure that returns within a minute of its end can count as the same one.
"""

from __future__ import annotations

import json
from dataclasses import dataclass, replace
from typing import Any, Final

import yaml

from steersman_monitoring import verbatim
from steersman_monitoring.alertmanager import receivers
from steersman_monitoring.alertmanager.integration import Integration, NotificationError

PORT: Final = 9093
ADDRESS: Final = f"127.0.0.1:{PORT}"
NOTIFICATION_LOG: Final = "nflog"  # in --storage.path, beside the silences
FLAGS: Final = (
    "--cluster.listen-address=",  # no gossip
    "--data.maintenance-interval=15s",  # how soon a silence, or its end, survives a power failure
    "--log.level=debug",  # a successful delivery is logged only at this level
    "--log.format=json",
)
PROMETHEUS_FLAGS: Final = (
    # By default, a restart forgets that an alert was firing if its `for` is less than 10 minutes.
    "--rules.alert.for-grace-period=1s",
    # A restart marks no series as ended, so by default the rules would take five-minute-old alerts and values for current.
    # This is about the minute that the rules allow any sample, and leaves no gaps in a job that is scraped each minute.
    "--query.lookback-delta=75s",
)

TEST_ALERT: Final = "SteersmanTest"
RECEIVER_ALERT: Final = "SteersmanReceiverFailing"
OUTAGES: Final = "KubeNodeNotReady|SteersmanMemberDown|SteersmanNoLeader|SteersmanPrometheusDown"
FULL_DISK: Final = "KubeNodePressure|SteersmanMemberDiskFillingUp|SteersmanNodeDiskFillingUp|SteersmanTrashAtRisk"
SUMMARY: Final = "SteersmanApplicationFailing"  # fires once for each problem that has any of these alerts:
SUMMARIZED: Final = (
    "ContainerOOMKilled",
    "KubeDaemonSetNotScheduled",
    "KubeDeploymentReplicasMismatch",
    "KubeDeploymentRolloutStuck",
    "KubeHpaNotScaling",
    "KubeImagePull",
    "KubeJobFailed",
    "KubePersistentVolumeClaimPending",
    "KubePodCrashLooping",
    "KubePodNotReady",
    "KubePodPending",
    "KubeServiceWithoutBackends",
    "KubeStatefulSetReplicasMismatch",
    "SteersmanObjectUnhealthy",
)
PREFIX: Final = "steersman-"  # of the receivers that this module adds
NOBODY: Final = f"{PREFIX}nobody"
HEARTBEAT: Final = f"{PREFIX}heartbeat"

Config = dict[str, Any]


@dataclass(frozen=True, slots=True, repr=False)
class Notifications:
    """Where alerts go. Every field can contain credentials. `own_config` is the text of an Alertmanager configuration."""

    urls: tuple[str, ...] = ()
    heartbeat_url: str = ""
    own_config: str = ""

    @property
    def has_receivers(self) -> bool:
        """Whether alerts are sent to anybody."""
        return bool(self.urls or self.own_config)

    @property
    def enabled(self) -> bool:
        """Whether Alertmanager is needed."""
        return self.has_receivers or bool(self.heartbeat_url)


@dataclass(frozen=True, slots=True, repr=False)
class Destination:
    """An integration, with its description for the user and the name of the receiver that tests it.

    `is_routed` says whether a route sends alerts to `receiver`, to which the integration belongs.
    """

    description: str
    integration: Integration
    test_receiver: str
    receiver: str
    is_routed: bool = False
    is_heartbeat: bool = False

    @property
    def title(self) -> str:
        """The description for a list that has both receivers and the heartbeat."""
        return f"heartbeat ({self.description})" if self.is_heartbeat else self.description


def render(notifications: Notifications) -> str:
    """Return the text of alertmanager.yml, which includes the messages' templates. Raises NotificationError."""
    config = _base(notifications)
    config["receivers"].append({"name": NOBODY})
    tests = []
    for destination in destinations(notifications):
        integration = destination.integration
        if integration.problem:
            raise NotificationError(integration.problem)
        if destination.is_heartbeat:
            config["receivers"].append({"name": HEARTBEAT, integration.key: [integration.config]})
        copy = {**integration.config, "send_resolved": False}
        if integration.kind == "slack":
            copy["color"] = "good"  # a firing alert is red by default
        config["receivers"].append({"name": destination.test_receiver, integration.key: [copy]})
        tests.append({"receiver": destination.test_receiver, "continue": True})
    own_routes = config["route"].get("routes") or []
    routes = [_test_route(tests), *_watchdog_routes(notifications, own_routes)]
    if notifications.own_config and SUMMARY not in notifications.own_config:
        routes.append({"matchers": [f'alertname="{SUMMARY}"'], "receiver": NOBODY})  # the user gets its parts
    if notifications.has_receivers and RECEIVER_ALERT not in json.dumps(own_routes, default=str):
        routes.append(_failing_receiver_route(notifications))
    config["route"]["routes"] = [*routes, *own_routes]
    return verbatim.dump(config)


def destinations(notifications: Notifications) -> list[Destination]:
    """Return every integration, with the heartbeat last. Raises NotificationError."""
    listed: list[Destination] = []
    config = _base(notifications)
    routed = _routed_receivers(config["route"])
    for name, integration in _named_integrations(notifications):
        description = integration.describe()
        if notifications.own_config:
            description = f"{name} ({description})"
        listed.append(Destination(description, integration, f"{PREFIX}test-{len(listed)}", name, name in routed))
    listed = _numbered(listed)
    if notifications.heartbeat_url:
        integration = receivers.heartbeat(notifications.heartbeat_url)
        listed.append(
            Destination(integration.describe(), integration, f"{PREFIX}test-heartbeat", HEARTBEAT, is_heartbeat=True)
        )
    return listed


def alerting(address: str = ADDRESS) -> Config:
    """Return the section `alerting` of prometheus.yml for an Alertmanager at this address.

    The label has no effect. It tells this entry from one that a user has added.
    """
    return {"alertmanagers": [{"static_configs": [{"targets": [address], "labels": {"installed_by": "steer"}}]}]}


def _numbered(listed: list[Destination]) -> list[Destination]:
    """Number the destinations that have the same description. What tells their URLs apart is a credential."""
    descriptions = [destination.description for destination in listed]
    numbered = []
    for index, destination in enumerate(listed):
        description = destination.description
        if descriptions.count(description) > 1:
            description += f" #{descriptions[: index + 1].count(description)}"
        numbered.append(replace(destination, description=description))
    return numbered


def _base(notifications: Notifications) -> Config:
    if notifications.own_config and notifications.urls:
        raise NotificationError("give either receivers' URLs or an Alertmanager configuration, not both")
    if notifications.own_config:
        return _parse_own(notifications.own_config)
    named = [
        {"name": name, integration.key: [integration.config]}
        for name, integration in _named_integrations(notifications)
    ]
    return {"route": _route([str(receiver["name"]) for receiver in named]), "receivers": named}


def _named_integrations(notifications: Notifications) -> list[tuple[str, Integration]]:
    """Return each integration with the name of its receiver."""
    if notifications.own_config:
        own = _parse_own(notifications.own_config)["receivers"]
        return [(str(receiver["name"]), integration) for receiver in own for integration in _integrations(receiver)]
    # Each URL has its own receiver and route. In a shared one, a server that hangs would hold back the others' messages.
    urls = dict.fromkeys(notifications.urls)
    return [(f"{PREFIX}{number}", receivers.parse(url)) for number, url in enumerate(urls, 1)]


def _routed_receivers(root: Config) -> set[str]:
    routes = [root]
    for route in routes:
        children = route.get("routes")
        if isinstance(children, list):
            routes += [
                child for child in children if isinstance(child, dict) and not any(child is seen for seen in routes)
            ]
    return {str(route["receiver"]) for route in routes if "receiver" in route}


def _route(names: list[str]) -> Config:
    summarized = "|".join(SUMMARIZED)  # a user's rule may have such a name too, but it has no rank
    return {
        "receiver": NOBODY,
        "group_by": ["alertname", "namespace"],
        "group_wait": "10s",
        "group_interval": "1m",
        "repeat_interval": "4h",
        "routes": [
            {"matchers": ['severity=~"info|none"'], "receiver": NOBODY},
            {"matchers": [f'alertname=~"{summarized}"', 'rank!=""'], "receiver": NOBODY},
            *({"receiver": name, "continue": True, "routes": [_outage_route(), _full_disk_route()]} for name in names),
        ],
    }


def _outage_route() -> Config:
    """Each host has its own message. The rules give one alert for it, so there is nothing to wait for."""
    return {
        "matchers": [f'alertname=~"{OUTAGES}"'],
        "group_by": ["alertname", "object"],
        "group_wait": "1s",
        "group_interval": "30s",
        "repeat_interval": "30m",
    }


def _full_disk_route() -> Config:
    """A disk's node, member and trash each have an alert, up to three scrapes apart. One message lists them all.

    None inhibits another, because they may be about different disks, and DiskPressure says that pods are now evicted.
    """
    return {
        "matchers": [f'alertname=~"{FULL_DISK}"', 'condition=~"|DiskPressure"'],
        "group_by": ["namespace"],  # they have none
        "group_wait": "45s",
    }


def _failing_receiver_route(notifications: Notifications) -> Config:
    """Tell every receiver. The failing one is tried each minute, which keeps the alert firing until it works again."""
    names = dict.fromkeys(destination.receiver for destination in destinations(notifications) if destination.is_routed)
    return {
        "matchers": [f'alertname="{RECEIVER_ALERT}"'],
        "receiver": NOBODY,
        "group_by": ["alertname"],
        "group_wait": "1s",
        "group_interval": "1m",
        "repeat_interval": "4h",
        "routes": [{"receiver": name, "continue": True} for name in names],
    }


def _test_route(tests: list[Config]) -> Config:
    return {
        "matchers": [f'alertname="{TEST_ALERT}"'],
        "receiver": NOBODY,
        "group_by": ["..."],
        "group_wait": "0s",
        "group_interval": "30s",  # also the time limit of a delivery
        "repeat_interval": "1h",
        "routes": tests,
    }


def _watchdog_routes(notifications: Notifications, own_routes: list[Config]) -> list[Config]:
    """Send Watchdog to the heartbeat's URL once a minute. It reaches a user's routes only if they mention it."""
    matchers = ['alertname="Watchdog"']
    is_routed_by_user = "Watchdog" in json.dumps(own_routes, default=str)
    if notifications.heartbeat_url:
        timing = {"group_wait": "0s", "group_interval": "30s", "repeat_interval": "45s"}
        return [{"matchers": matchers, "receiver": HEARTBEAT, **timing, "continue": is_routed_by_user}]
    return [] if is_routed_by_user else [{"matchers": matchers, "receiver": NOBODY}]


def _parse_own(text: str) -> Config:
    """Check what this module relies on. Alertmanager checks the rest when it starts."""
    try:
        config = verbatim.load(text)
    except yaml.YAMLError as error:
        mark = getattr(error, "problem_mark", None)  # the error's own text quotes the line, which may be a password
        where = f" in line {mark.line + 1}" if mark else ""
        raise NotificationError(f"the Alertmanager configuration is not valid YAML{where}") from None
    if not isinstance(config, dict) or not isinstance(config.get("route"), dict):
        raise NotificationError("the Alertmanager configuration needs the sections `route` and `receivers`")
    if not _is_list_of_mappings(config["route"].get("routes") or []):
        raise NotificationError("`route.routes` in the Alertmanager configuration must be a list of routes")
    if not _is_list_of_mappings(config.get("receivers")) or not all("name" in entry for entry in config["receivers"]):
        raise NotificationError("`receivers` in the Alertmanager configuration must be a list of named receivers")
    names = [str(receiver["name"]) for receiver in config["receivers"]]
    if any(name in (NOBODY, HEARTBEAT) or name.startswith(f"{PREFIX}test-") for name in names):
        raise NotificationError(f"the receivers' names {NOBODY}, {HEARTBEAT} and {PREFIX}test-* are reserved")
    if str(config["route"].get("receiver")) not in names:
        raise NotificationError("`route.receiver` in the Alertmanager configuration must name one of its receivers")
    if not any(_integrations(receiver) for receiver in config["receivers"]):
        raise NotificationError("no receiver in the Alertmanager configuration has an entry such as `webhook_configs`")
    return config


def _integrations(receiver: Config) -> list[Integration]:
    integrations = []
    for key, configs in receiver.items():
        if not str(key).endswith("_configs") or configs is None:
            continue
        if not _is_list_of_mappings(configs):
            raise NotificationError(f"`{key}` of the receiver {receiver['name']} must be a list of settings")
        integrations += [Integration(key.removesuffix("_configs"), config) for config in configs]
    return integrations


def _is_list_of_mappings(value: object) -> bool:
    return isinstance(value, list) and all(isinstance(item, dict) for item in value)
