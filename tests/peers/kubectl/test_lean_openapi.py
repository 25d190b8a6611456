"""kubectl computes the same patches from the lean OpenAPI document as from the full one."""

from __future__ import annotations

import pytest

from steersman._manifestfiles import read_objects
from steersman.testing import local_cluster
from steersman_control.api.rest import openapi_lean
from tests.peers.kubectl import leanpatches
from tests.peers.kubectl.versions import ROOT, found


@pytest.mark.release
def test_the_examples_get_the_same_patches_from_both_documents():
    kubectl = found()[-1]
    if "{}.{}".format(*kubectl.version) not in openapi_lean.COMPARED:
        pytest.skip(f"{kubectl} gets the full document")
    directories = (ROOT / "examples" / name for name in ("guestbook", "logs", "postgres"))
    documents = [document for directory in directories for document in read_objects(directory)]
    with local_cluster() as cluster:
        pairs = leanpatches.generated(cluster, documents * 2, seed=1)
        full = leanpatches.patches(cluster, kubectl.path, pairs, lean=False)
        assert leanpatches.patches(cluster, kubectl.path, pairs, lean=True) == full
    assert any("$setElementOrder" in patch for patch in full.values())
