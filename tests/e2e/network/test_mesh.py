"""Requests between pods: one label, and they are routed, counted and encrypted."""

from tests.e2e.network.mesh import check_mesh


def test_one_label_joins_a_service_to_the_mesh(lab, namespace):
    check_mesh(lab, namespace)
