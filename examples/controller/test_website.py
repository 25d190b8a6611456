from website import Website, WebsiteSpec, websites

from steersman.models import Deployment, ObjectMeta
from steersman.testing import simulated_cluster


def test_a_website_has_a_deployment_until_it_is_deleted() -> None:
    with simulated_cluster(controllers=[websites]) as cluster:
        cluster.client.create(Website(metadata=ObjectMeta(name="blog"), spec=WebsiteSpec(image="nginx")))
        for replicas in (1, 3):
            cluster.client.patch(Website, "blog", {"spec": {"replicas": replicas}})
            cluster.settle()
            assert cluster.client.get(Website, "blog").status.ready == replicas
        cluster.client.delete(Website, "blog")
        cluster.settle()
        assert not cluster.client.list(Deployment)
