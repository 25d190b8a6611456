"""The audit log gets an object's name, whatever else the request holds."""

from steersman_control.api.heads import head_of


def test_null_and_invalid_fields_do_not_hide_the_name():
    body = b'{"apiVersion": null, "kind": null, "metadata": {"name": "x", "namespace": null, "labels": 3, "uid": []}}'
    assert head_of(body).metadata.name == "x"


def test_a_null_name_does_not_hide_the_kind_and_the_namespace():
    head = head_of(b'{"kind": "Pod", "metadata": {"name": null, "generateName": "a-", "namespace": "shop"}}')
    assert (head.kind, head.metadata.namespace, head.metadata.name) == ("Pod", "shop", "")
