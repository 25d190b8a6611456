"""Reports the cluster's CAs, and which nodes a rotation of the CA (`steersman_control.ca.rotation`) still waits for."""

from __future__ import annotations

from steersman.clock import rfc3339
from steersman.v1 import cluster_pb2 as pb
from steersman_control.api.context import ApiContext
from steersman_control.api.errors import as_api_errors
from steersman_control.ca.certificates import CertificateAuthority, ca_hash, load_certificate, pem_blocks
from steersman_control.ca.identity import Caller
from steersman_control.ca.node_keys import NodeKeys


class AuthorityHandlers:
    """`Cluster.CaStatus`, as `(request, caller) -> response`."""

    def __init__(self, context: ApiContext, authority: CertificateAuthority) -> None:
        self._context = context
        self._authority = authority
        self._keys = NodeKeys(context.store)

    async def status(self, _request: pb.CaStatusRequest, _caller: Caller) -> pb.CaStatusResponse:
        """Return the CAs that this member trusts, and the nodes whose last certificate came with different CAs."""
        with as_api_errors():
            await self._context.barrier.wait()
        return pb.CaStatusResponse(
            authorities=[
                pb.Authority(
                    hash=ca_hash(pem),
                    expires=rfc3339(load_certificate(pem, "a CA certificate").not_valid_after_utc),
                    signs=pem == self._authority.signer_pem,
                )
                for pem in pem_blocks(self._authority.certificate_pem)
            ],
            outdated_nodes=self._outdated_nodes() if len(self._authority.trusted) > 1 else (),
        )

    def _outdated_nodes(self) -> list[str]:
        prefix = self._context.registry.find(kind="Node").prefix
        names = (stored.key.removeprefix(prefix) for stored in self._context.store.present(prefix).kvs)
        # A Node without a record has no agent.
        return [name for name in names if (record := self._keys.peek(name)) and record.ca != self._authority.digest]
