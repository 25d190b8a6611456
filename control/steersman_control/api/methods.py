"""One row for each gRPC method: its credentials, its permission, and how it is audited.

The chain of guards enforces the permission before a handler runs. A server refuses to start with a method that has no row.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from enum import Enum, auto
from operator import attrgetter
from typing import Any, Final, NamedTuple

from google.protobuf.descriptor import MethodDescriptor

GROUP: Final = "cluster"  # the API group of the resources that are not objects


class Credentials(Enum):
    """What identifies the caller of a method."""

    USER = auto()  # a certificate or a token, and the caller may impersonate
    PEER = auto()  # only the connection's certificate, so that no user can act as a node or a member
    OPTIONAL = auto()  # like USER, but anonymous callers are served too
    IN_MESSAGE = auto()  # the caller is anonymous, and the handler checks a join token or an expired certificate


class Check(Enum):
    """How a method is authorized if no fixed permission fits."""

    OBJECTS = auto()  # the handler authorizes each object that the call reads or writes
    FIRST_FRAME = auto()  # the stream's first message names a pod or a node (`grpc/stream_access.py`)
    IDENTITY = auto()  # the handler serves only a member, a node, or the holder of a join token
    NONE = auto()  # discovery and health


class Action(NamedTuple):
    """A verb on a resource of `GROUP`, and the function that finds the name in a request.

    Without a resource, the request names its objects.
    """

    verb: str
    resource: str = ""
    name_of: Callable[[Any], str] | None = None

    def name_in(self, request: Any) -> str:
        return self.name_of(request) if self.name_of is not None else ""


class Row(NamedTuple):
    """The rules of one method.

    Attributes:
        permission: what every call needs. A handler may require more for an option, such as a token for members.
        audited_as: None logs a POST to the method's path.
        takes_seat: whether it counts for flow control.
        label: its name in metrics, if its own would be ambiguous.
    """

    permission: Action | Check
    audited_as: Action | None = None
    credentials: Credentials = Credentials.USER
    takes_seat: bool = True
    label: str = ""


def _objects(verb: str) -> Row:
    return Row(Check.OBJECTS, Action(verb))


def _cluster(verb: str, resource: str, audited_name: Callable[[Any], str] | None = None) -> Row:
    return Row(Action(verb, resource), Action(verb, resource, audited_name))


def _token_id(request: Any) -> str:
    return str(request.id.partition(".")[0])  # a whole token contains its secret


_NAME: Final = attrgetter("name")
_CIDR: Final = attrgetter("cidr")
_NODE: Final = attrgetter("node")
_ADD_USER: Final = Action("create", "users", _NAME)
_REVOKE_USER: Final = Action("delete", "users", _NAME)
_EXPORT_KEYS: Final = Action("export", "keys")  # a backup contains the keys, so whoever directs backups needs this too

_FROM_MEMBER: Final = Row(Check.IDENTITY)
# A long poll or a stream would hold its seat while it is idle. Simulations have slots of their own.
_POD_STREAM: Final = Row(Check.FIRST_FRAME, takes_seat=False)
# Load must not cost a node its session or its certificate. A member has given seats to the requests that it passes on.
_FROM_PEER: Final = Row(Check.IDENTITY, credentials=Credentials.PEER, takes_seat=False)
_BOOTSTRAP: Final = Row(Check.IDENTITY, credentials=Credentials.IN_MESSAGE, takes_seat=False)

ROWS: Final[Mapping[str, Mapping[str, Row]]] = {
    "steersman.v1.Objects": {
        "Get": _objects("get"),
        "List": _objects("list"),
        "Watch": _objects("watch"),
        "Create": _objects("create"),
        "Update": _objects("update"),
        "Apply": _objects("patch"),
        "Patch": _objects("patch"),
        "Delete": _objects("delete"),
        "DeleteCollection": _objects("deletecollection"),
        "Batch": _objects("get"),  # each write is logged with its own verb
        "Sequence": Row(Check.OBJECTS, takes_seat=False),  # each write passes the chain as a call of its own
        "Kinds": Row(Check.NONE, Action("get")),
        "Schema": Row(Check.NONE, Action("get")),
        "Moment": Row(Check.NONE, Action("get")),
        "History": _objects("get"),
        "Why": _objects("get"),
        "Changes": _objects("get"),
        "Trace": _objects("get"),
        "Undo": _objects("post"),
        "Problems": _objects("get"),
        "KeptLogs": _objects("get"),
        "ReadKeptLog": _objects("get"),
        "SurveyData": Row(Check.OBJECTS, takes_seat=False),  # it waits for the nodes' disks
        "CheckProxies": _objects("get"),
    },
    "steersman.v1.Scheduling": {
        "Offers": Row(Check.OBJECTS, Action("list"), takes_seat=False),
        "Bind": _objects("create"),
        "Fit": _objects("list"),
    },
    "steersman.v1.Cluster": {
        "Status": _cluster("get", "members")._replace(label="ClusterStatus"),
        "Locate": Row(Check.NONE, Action("get", "locations")),  # only a node's own machine knows both of its IDs
        "CaStatus": _cluster("get", "members"),
        "Members": _cluster("list", "members"),
        "AddMember": _cluster("create", "members", _NAME),
        "PromoteMember": _cluster("update", "members", _NAME),
        "RemoveMember": _cluster("delete", "members", _NAME),
        "TransferLeader": _cluster("update", "members", attrgetter("member")),
        "Announce": _FROM_MEMBER,
        "CreateJoinToken": _cluster("create", "jointokens"),
        "ListJoinTokens": _cluster("list", "jointokens"),
        "RevokeJoinToken": _cluster("delete", "jointokens", _token_id),
        "AddUser": Row(_ADD_USER, _ADD_USER),
        "ListUsers": _cluster("list", "users"),
        "RevokeUser": Row(_REVOKE_USER, _REVOKE_USER),
        "ListPodRanges": _cluster("list", "podranges"),
        "AddPodRange": _cluster("create", "podranges", _CIDR),
        "RemovePodRange": _cluster("delete", "podranges", _CIDR),
        "EnableIpv6": _cluster("create", "podranges"),
        "SaveSnapshot": _cluster("get", "snapshots"),
        "ExportKeys": Row(_EXPORT_KEYS, _EXPORT_KEYS),  # not `get`, which read-only roles may have
        "GetBackupSchedule": _cluster("get", "backupschedules"),
        "SetBackupSchedule": Row(_EXPORT_KEYS, Action("update", "backupschedules")),
        "RunBackupSchedule": Row(_EXPORT_KEYS, Action("create", "backupschedules")),
        "DeleteBackupSchedule": Row(_EXPORT_KEYS, Action("delete", "backupschedules")),
        "CheckBackupRepository": _FROM_MEMBER,
        "RecoverNode": Row(_EXPORT_KEYS, Action("create", "noderecoveries", _NODE)),
        "GetNodeRecovery": Row(_EXPORT_KEYS, Action("get", "noderecoveries")),
    },
    "steersman.v1.Encryption": {
        "EncryptionStatus": _cluster("get", "encryption"),
        "RotateEncryption": _cluster("update", "encryption"),
        "ReportEncryption": _FROM_MEMBER,
    },
    "steersman.v1.Simulation": {
        "Simulate": Row(Check.OBJECTS, Action("create", "simulations"), takes_seat=False),
        "Report": _cluster("get", "reports")._replace(takes_seat=False),
    },
    "steersman.v1.Streams": {
        "Logs": _POD_STREAM,
        "Exec": _POD_STREAM,
        "Attach": _POD_STREAM,
        "PortForward": _POD_STREAM,
        "NodePage": _POD_STREAM,
        "Volumes": _POD_STREAM,
        "Inspect": _POD_STREAM,
    },
    "steersman.v1.NodeBootstrap": {"Join": _BOOTSTRAP, "PrepareJoin": _BOOTSTRAP, "RenewExpired": _BOOTSTRAP},
    "steersman.v1.NodeGateway": {
        "Session": _FROM_PEER,
        "Stream": _FROM_PEER,
        "Renew": _FROM_PEER,
        "AccountToken": _FROM_PEER,
        "MeshCertificate": _FROM_PEER,
        "ServingCertificate": _FROM_PEER,
        "KubeletAccess": _FROM_PEER,
    },
    "control.sessions.SessionRelay": {"Relay": _FROM_PEER, "Locate": _FROM_PEER, "Renew": _FROM_PEER},
    "control.api.Forwarding": {"Carry": _FROM_PEER},
    "grpc.reflection.v1alpha.ServerReflection": {"ServerReflectionInfo": Row(Check.NONE, takes_seat=False)},
    "grpc.health.v1.Health": {
        # Load balancers have no credentials, and must not drop a member because it is busy.
        "Check": Row(Check.NONE, credentials=Credentials.OPTIONAL, takes_seat=False, label="HealthCheck"),
        "Watch": Row(Check.NONE, takes_seat=False, label="HealthWatch"),
    },
}


class Method(NamedTuple):
    """One method of a service, and its row.

    Attributes:
        path: its URI, such as /steersman.v1.Objects/Get.
        is_stream: whether it streams its responses.
    """

    label: str
    path: str
    is_stream: bool
    row: Row

    @property
    def is_pod_stream(self) -> bool:
        return self.row.permission is Check.FIRST_FRAME


def method_of(descriptor: MethodDescriptor) -> Method:
    """Return a method with its row. Raises LookupError if it has none."""
    service = descriptor.containing_service.full_name
    row = ROWS.get(service, {}).get(descriptor.name)
    if row is None:
        raise LookupError(
            f"{descriptor.full_name} cannot be served: add a row for it to control/steersman_control/api/methods.py"
        )
    return Method(
        row.label or descriptor.name,
        f"/{service}/{descriptor.name}",
        descriptor.server_streaming,
        row,
    )
