"""The dashboard of claims, disks, the trash and backups."""

from __future__ import annotations

from typing import Final

from steersman_monitoring.grafana import panels, queries
from steersman_monitoring.grafana.boards import pods
from steersman_monitoring.grafana.panels import Board, Label, Panel, Value, graph, number, table
from steersman_monitoring.grafana.queries import AGENTS, IN_NAMESPACE, NO_VALUE, STATE, otherwise

CLAIM: Final = "namespace, persistentvolumeclaim"
TRASHED: Final = f"steersman_trashed_volume_expiration_timestamp_seconds{{{IN_NAMESPACE}}}"
LAST_BACKUP: Final = "max(steersman_backup_last_success_timestamp_seconds)"
DEADLINE: Final = "max(steersman_backup_schedule_deadline_timestamp_seconds)"
MEMBER_DISKS: Final = "max by (member_name) (instance:member_disk_used:ratio)"
BACKUP_AGE: Final = f"time() - ({LAST_BACKUP} > 0)"


def fullest_claim(where: str = "", details: str = "") -> Panel:
    """Show the usage of the fullest claim."""
    return number(
        "Fullest claim",
        otherwise(f"max({queries.claim_usage(where)})", AGENTS, NO_VALUE),
        panels.FULLNESS,
        panels.RATIO,
        "Only claims that a running pod uses are measured.",
        words={NO_VALUE: ("None in use", panels.NEUTRAL)},
        details=details,
    )


def fullest_disk(details: str = "") -> Panel:
    """Show the usage of the fullest disk of any node or member."""
    query = f"max({queries.disk_usage()} or {MEMBER_DISKS})"
    return number("Fullest disk", query, panels.DISK_FULLNESS, panels.RATIO, "Of nodes and members.", details=details)


def last_backup(details: str = "") -> Panel:
    """Show the age of the last backup."""
    return number(
        "Last backup",
        f"{BACKUP_AGE} or {LAST_BACKUP} + {NO_VALUE}",
        panels.INFORMATION,
        panels.SECONDS,
        "The time since the last complete backup started.",
        words={NO_VALUE: ("Never", panels.NEUTRAL)},
        details=details,
    )


def _of_claims(metric: str) -> str:
    return f"max by ({CLAIM}) ({metric}{{{IN_NAMESPACE}}})"


def _of_disks(of_nodes: str, of_members: str) -> str:
    """Combine a query about the nodes' disks with one about the members' disks, by host and path."""
    nodes = f'label_replace({of_nodes}, "host", "$1", "node", "(.*)")'
    members = f'label_replace({of_members}, "host", "$1", "member_name", "(.*)")'
    return f"max by (host, path) ({nodes} or {queries.labelled(members, 'path', 'control plane data')})"


def _disk_bytes(kind: str) -> str:
    return _of_disks(f"steersman_node_disk_{kind}_bytes", f"steersman_member_disk_{kind}_bytes")


def _of_trash(metric: str) -> str:
    return f"max by (volume) ({metric} and on (volume) {TRASHED})"


NUMBERS: Final = (
    fullest_claim(IN_NAMESPACE),
    fullest_disk(),
    number(
        "Claims not bound",
        otherwise(f'sum(kube_persistentvolumeclaim_status_phase{{phase!="Bound", {IN_NAMESPACE}}})', STATE),
        panels.ANY_IS_SUSPECT,
        description="A new claim stays Pending until a pod uses it.",
    ),
    number(
        "Volumes in the trash",
        otherwise(f"count({TRASHED})", STATE),
        panels.INFORMATION,
    ),
    last_backup(),
    number(
        "Backup schedule",
        f"3 * (max(steersman_backup_schedule_failing) == 1) or 2 * count(({DEADLINE} > 0) < time()) or sgn({DEADLINE})",
        panels.INFORMATION,
        description="`steer backup schedule status` shows the schedule and its last error.",
        words={
            0: ("Not set", panels.NEUTRAL),
            1: ("On time", panels.GOOD),
            2: ("Overdue", panels.BAD),
            3: ("Failing", panels.BAD),
        },
    ),
)

CLAIMS: Final = table(
    "Claims",
    f"kube_persistentvolumeclaim_status_phase{{{IN_NAMESPACE}}} == 1",
    (
        pods.NAMESPACE_COLUMN,
        Label("Claim", "persistentvolumeclaim"),
        Label(
            "Status",
            "phase",
            words={
                "Bound": ("Bound", panels.GOOD),
                "Pending": ("Pending", panels.WARNING),
                "Lost": ("Lost", panels.BAD),
            },
        ),
        Value("Requested", _of_claims("kube_persistentvolumeclaim_resource_requests_storage_bytes"), panels.BYTES),
        Value("Used", _of_claims("kubelet_volume_stats_used_bytes"), panels.BYTES),
        Value("Available", _of_claims("kubelet_volume_stats_available_bytes"), panels.BYTES),
        Value("Full", queries.claim_usage(IN_NAMESPACE), panels.RATIO, colors=panels.FULLNESS),
        Value(
            "Inodes used",
            f"{_of_claims('kubelet_volume_stats_inodes_used')} / ({_of_claims('kubelet_volume_stats_inodes')} > 0)",
            panels.RATIO,
            colors=panels.FULLNESS,
        ),
    ),
    "Only claims that a running pod uses are measured.",
    empty="There are no claims.",
)

DISK_USAGE: Final = _of_disks(queries.disk_usage(), MEMBER_DISKS)
DISKS: Final = table(
    "Disks",
    DISK_USAGE,
    (
        Label("Host", "host"),
        Label("Path", "path", width=250),
        Value("Size", _disk_bytes("capacity"), panels.BYTES),
        Value("Available", _disk_bytes("available"), panels.BYTES),
        Value("Full", DISK_USAGE, panels.RATIO, colors=panels.DISK_FULLNESS),
    ),
    empty="No host reports a disk.",
)

TRASH: Final = table(
    "Trash",
    TRASHED,
    (
        Label("Namespace", "namespace"),
        Label("Claim", "persistentvolumeclaim"),
        Label("Volume", "volume"),
        pods.NODE_COLUMN,
        Value("Size", _of_trash("steersman_trashed_volume_bytes"), panels.BYTES),
        Value("Erased in", f"clamp_min({_of_trash(TRASHED)} - time(), 0)", panels.SECONDS),
    ),
    "`steer volume restore CLAIM` brings a deleted claim back.",
    empty="The trash is empty.",
    height=5,
)

STORAGE: Final = Board(
    "storage",
    "Storage",
    variables=pods.NAMESPACE_VARIABLE,
    rows=(
        NUMBERS,
        (CLAIMS,),
        (
            graph(
                "Claim usage",
                {"{{namespace}}/{{persistentvolumeclaim}}": queries.claim_usage(IN_NAMESPACE)},
                panels.RATIO,
                empty="No pod uses a claim",
            ),
        ),
        (
            graph(
                "Age of failover copies",
                {"{{namespace}}/{{persistentvolumeclaim}}": _of_claims("steersman_node_failover_copy_age_seconds")},
                panels.SECONDS,
                "A replicated claim loses about this much of its latest writes if its node dies.",
                empty="No claim has a failover copy",
            ),
        ),
        (DISKS, graph("Disk usage", {"{{host}} {{path}}": DISK_USAGE}, panels.RATIO)),
        (TRASH,),
        (
            graph("Age of the last backup", {"backup": BACKUP_AGE}, panels.SECONDS, empty="There is no backup"),
            graph(
                "Age of the members' snapshots",
                {"{{member_name}}": "time() - (steersman_snapshot_last_success_timestamp_seconds > 0)"},
                panels.SECONDS,
                "Scheduled snapshots have the cluster's objects, but no volume data.",
                empty="There is no scheduled snapshot yet",
            ),
        ),
    ),
)
