"""Fields that few manifests have are validated too."""

import pytest

from steersman import ApiError
from tests.support.objects import pod


def projecting(**source):
    return pod("a", volumes=[{"name": "v", "projected": {"sources": [source]}}])


def reading(path):
    variable = {"name": "A", "valueFrom": {"fileKeyRef": {"key": "A", "volumeName": "v", "path": path}}}
    manifest = pod("a", volumes=[{"name": "v"}])
    manifest["spec"]["containers"][0]["env"] = [variable]
    return manifest


def job(indexes, rules=1):
    spec = {
        "completionMode": "Indexed",
        "completions": 5,
        "successPolicy": {"rules": [{"succeededIndexes": indexes}] * rules},
        "template": {"spec": pod("a", restartPolicy="Never")["spec"]},
    }
    return {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "a"}, "spec": spec}


@pytest.mark.parametrize(
    ("build", "valid", "invalid", "message"),
    [
        (job, "0,2-4", "0,2-5", "too large index"),
        (job, "1,2", "2,1", "increasing order"),
        (job, "1", "1-", "cannot parse"),
        (lambda rules: job("0", rules), 20, 21, "at most 20 items"),
        (reading, "a..b", "a/../b", "must not contain '..'"),
        (lambda path: projecting(clusterTrustBundle={"name": "a", "path": path}), "a", "/a", "relative path"),
        (
            lambda path: projecting(podCertificate={"signerName": "a.b/c", "keyType": "ED25519", "keyPath": path}),
            "a",
            "",
            "at least one of",
        ),
    ],
)
def test_only_the_invalid_value_is_refused(client, build, valid, invalid, message):
    client.create(build(valid))
    with pytest.raises(ApiError, match=message):
        client.create(build(invalid))
