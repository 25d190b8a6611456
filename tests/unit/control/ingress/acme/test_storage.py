from __future__ import annotations

from unittest.mock import AsyncMock, Mock

from steersman_control.ingress.acme import secrets
from steersman_control.ingress.acme.ledger import MAX_ENTRIES, Ledger
from steersman_control.ingress.acme.requests import Request
from steersman_control.ingress.acme.storage import Storage
from steersman_control.member import bootstrap
from tests.support.clusters import new_cluster


async def storage_of_a_cluster():
    _, client = new_cluster()
    await bootstrap.ensure(client, "10.96.0.0/16", "10.96.0.10")
    return client, Storage(client)


async def test_a_certificate_that_a_user_wrote_during_the_order_is_not_overwritten():
    client, storage = await storage_of_a_cluster()
    request, contents = Request("default/tls"), secrets.contents(b"ours", b"key", "https://ca.test")
    assert await storage.write_secret(request, contents)
    assert await storage.write_secret(request, secrets.contents(b"renewed", b"key", "https://ca.test"))
    await client.patch("secrets", "tls", {"data": {"tls.crt": "b3du"}}, "default")
    assert not await storage.write_secret(request, contents)
    assert (await client.get("secrets", "tls", "default"))["data"]["tls.crt"] == "b3du"


async def test_the_largest_ledger_can_be_stored():
    _, storage = await storage_of_a_cluster()
    ledger = Ledger()
    await storage.save_ledger(ledger)
    for number in range(2 * MAX_ENTRIES):
        ledger.begin(f"{number:020}", "shop", "", 1e9)
        ledger.fail(f"{number:020}", '\N{SNOWMAN}"' * 5000, 1e9)
    ledger.prune((), 1e9)
    await storage.save_ledger(ledger)
    assert await storage.load_ledger() == ledger


async def test_the_secrets_of_cert_manager_are_known_before_they_exist():
    client = AsyncMock()
    client.kinds.return_value = [Mock(kind="Certificate", api_version="cert-manager.io/v1")]
    client.list.return_value = [{"metadata": {"namespace": "shop"}, "spec": {"secretName": "tls"}}]
    assert await Storage(client).cert_manager_secrets() == {"shop/tls"}
