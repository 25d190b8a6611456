"""Images of one layer, pushed to the cluster's registry and read back."""

import hashlib
import json

from steersman_common.clusterimages import retries

OCI = "application/vnd.oci.image.manifest.v1+json"


def digest_of(data):
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def described(media_type, data):
    return {"mediaType": media_type, "digest": digest_of(data), "size": len(data)}


def push(to, name, layer):
    """An image of one layer; its digest."""
    config = b'{"rootfs": {"type": "layers"}}'
    manifest = {
        "schemaVersion": 2,
        "mediaType": OCI,
        "config": described("application/vnd.oci.image.config.v1+json", config),
        "layers": [described("application/vnd.oci.image.layer.v1.tar", layer)],
    }
    data = json.dumps(manifest).encode()

    def attempt():
        for blob in (config, layer):
            to.put_blob(name, digest_of(blob), len(blob), (blob,))
        to.put_manifest(name, OCI, data)

    retries.retry_push(attempt, print)
    return digest_of(data)


def layer_of(of, name):
    layer = json.loads(of.manifest(name)[2])["layers"][0]["digest"]
    with of.blob(name, layer) as content:
        return content.read()
