"""Issues, lists and revokes users' certificates, on the leader. Role bindings are ordinary objects, which `steer` writes."""

from __future__ import annotations

import datetime as dt
from collections.abc import Callable, Sequence

from steersman.clock import rfc3339
from steersman.errors import bad_request
from steersman.v1 import cluster_pb2 as pb
from steersman_common.text.shell import shell_command
from steersman_common.wellknown import NODE_USER_PREFIX
from steersman_control.api.authentication.impersonation import Impersonation, required_access
from steersman_control.api.authorization import require
from steersman_control.api.context import ApiContext
from steersman_control.api.errors import as_api_errors
from steersman_control.ca.certificates import USER_LIFE, CertificateAuthority, CertificateError
from steersman_control.ca.identity import ANONYMOUS, MEMBER_PREFIX, MEMBERS, NODES, Caller, holder_of
from steersman_control.ca.users import UserRecord, UserRecords

MAX_NAME = 253  # the maximum length of a user name. Names in certificates are shorter, but names in tokens need not be


class UserHandlers:
    """The user calls of the `Cluster` service, as `(request, caller) -> response`."""

    def __init__(self, context: ApiContext, authority: CertificateAuthority) -> None:
        self._context = context
        self._authority = authority
        self._records = UserRecords(context.store)

    async def add(self, request: pb.AddUserRequest, caller: Caller) -> pb.AddUserResponse:
        """Issue a certificate, and unblock the user name."""
        name, groups = request.name, list(dict.fromkeys(request.groups))
        await self._begin()
        _check_name(name)
        # Whoever gets the certificate can act as its holder.
        for access in required_access(Impersonation(name, groups)):
            require(self._context.authorizer, caller, access)
        now = self._authority.clock.now()
        if request.without_certificate:
            await self._change(name, lambda record: record.unblocked(now), caller)
            return pb.AddUserResponse()
        _check_groups(groups)
        if not 0 <= request.ttl_seconds <= USER_LIFE.total_seconds():
            raise bad_request(f"a certificate can be valid for at most {USER_LIFE.days} days")
        try:
            pair = self._authority.issue_user(name, groups, dt.timedelta(seconds=request.ttl_seconds) or USER_LIFE)
        except CertificateError as error:
            raise bad_request(str(error)) from None
        holder = holder_of(pair.certificate)
        assert holder.certificate is not None
        await self._change(name, lambda record: record.unblocked(now).with_certificate(holder), caller)
        return pb.AddUserResponse(
            certificate_pem=pair.certificate,
            key_pem=pair.key,
            ca_pem=self._authority.certificate_pem,
            expires=rfc3339(holder.certificate.not_after),
        )

    async def list(self, _request: pb.ListUsersRequest, _caller: Caller) -> pb.ListUsersResponse:
        """Every user who was added or revoked."""
        await self._begin()
        return pb.ListUsersResponse(users=[_message(name, record) for name, record in self._records.users().items()])

    async def revoke(self, request: pb.RevokeUserRequest, caller: Caller) -> pb.RevokeUserResponse:
        """Revoke all credentials of a name, one certificate, or all certificates but one."""
        name, now = request.name, self._authority.clock.now()
        await self._begin()
        _check_name(name)
        before = self._records.peek(name)
        if request.HasField("only_pem"):
            certificate = self._holder(request.only_pem, name).certificate
            assert certificate is not None
            await self._change(name, lambda record: record.without_key(certificate.key), caller)
        elif request.HasField("keep_pem"):
            holder = self._holder(request.keep_pem, name)
            if self._records.is_revoked(holder):
                raise bad_request("the certificate to keep is already revoked: issue a new one with `steer user add`")
            await self._change(name, lambda record: record.keeping_only(holder, now), caller)
        elif name == caller.user:
            raise bad_request(
                f'revoking "{name}" would lock you out: do it as another administrator, or use --keep to revoke your '
                "other certificates"
            )
        else:
            await self._change(name, lambda record: record.all_revoked(now), caller)
        return pb.RevokeUserResponse(known=before is not None)

    def _holder(self, certificate_pem: bytes, name: str) -> Caller:
        try:
            self._authority.verified(certificate_pem, "the certificate")
        except CertificateError as error:
            raise bad_request(str(error)) from None
        holder = holder_of(certificate_pem)
        if holder.user != name:
            raise bad_request(f'the certificate belongs to "{holder.user}", not to "{name}"')
        return holder

    async def _begin(self) -> None:
        """Wait until this member has every record. Raises ApiError."""
        self._context.leadership.require_self()
        with as_api_errors():
            await self._context.barrier.wait()

    async def _change(self, name: str, changed: Callable[[UserRecord], UserRecord], caller: Caller) -> None:
        with as_api_errors():
            await self._records.change(name, changed, f"user:{caller.user}")


def _check_name(name: str) -> None:
    if not name or len(name) > MAX_NAME or not name.isprintable() or name != name.strip():
        raise bad_request(
            f"invalid user name {name[:MAX_NAME]!r}: use 1 to {MAX_NAME} printable characters, without surrounding spaces"
        )
    if name.startswith(NODE_USER_PREFIX):
        command = shell_command("steer delete node {}", name.removeprefix(NODE_USER_PREFIX))
        raise bad_request(f"{name} is a node: `{command}` revokes its certificate")
    if name.startswith(MEMBER_PREFIX) or name == ANONYMOUS:
        raise bad_request(f"{name} is reserved for the control plane, and cannot be added or revoked")


def _check_groups(groups: Sequence[str]) -> None:
    for group in groups:
        if group in (MEMBERS, NODES):
            raise bad_request(f"the group {group} is reserved for members and nodes")
        if not group or len(group.encode()) > 64 or not group.isprintable():
            raise bad_request(f"invalid group {group[:MAX_NAME]!r}: use 1 to 64 printable characters")


def _message(name: str, record: UserRecord) -> pb.User:
    return pb.User(
        name=name,
        revoked=rfc3339(record.revoked_at) if record.blocked and record.revoked_at else "",
        certificates=[
            pb.UserCertificate(key=issued.key, groups=issued.groups, expires=rfc3339(issued.not_after))
            for issued in record.certificates
        ],
    )
