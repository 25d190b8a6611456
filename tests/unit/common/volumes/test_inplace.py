from steersman.types import Node
from steersman_common.volumes import builder, data, inplace, local

NODE = Node.from_dict({"metadata": {"name": "one"}})
CLAIM = {
    "metadata": {"name": "data", "namespace": "shop"},
    "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Gi"}}},
}


def test_directory_in_place_is_retained_and_not_provisioned():
    volume = inplace.build_volume(CLAIM, NODE, "/srv/shop/data")
    assert inplace.is_in_place(volume)
    assert inplace.node_of(volume) == "one"
    assert volume["spec"]["persistentVolumeReclaimPolicy"] == "Retain"
    assert not data.is_provisioned(volume)


def test_provisioned_volume_is_not_in_place_even_with_the_mark():
    volume = builder.build_volume("pvc-1", builder.request_of(CLAIM), builder.Settings(), NODE)
    volume["metadata"]["annotations"][local.IN_PLACE] = "one"
    assert not inplace.is_in_place(volume)
