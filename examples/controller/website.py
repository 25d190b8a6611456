from steersman.controller import Context, controller, run
from steersman.models import Container, Deployment, Model, ObjectMeta, Resource, field


class WebsiteSpec(Model):
    image: str
    replicas: int = field(default=1, minimum=0)


class WebsiteStatus(Model):
    ready: int = field(column="Ready")


class Website(Resource, api_version="example.com/v1"):
    spec: WebsiteSpec
    status: WebsiteStatus = field()


@controller("websites", Website, owns=[Deployment], namespace="default")
def websites(site: Website, context: Context) -> None:
    desired = Deployment(metadata=ObjectMeta(name=site.name))
    desired.spec.replicas = site.spec.replicas
    desired.spec.selector.match_labels = desired.spec.template.metadata.labels = {"website": site.name}
    desired.spec.template.spec.containers = [Container(name="web", image=site.spec.image)]
    context.apply(desired)
    site.status.ready = sum(deployment.status.ready_replicas or 0 for deployment in context.owned(Deployment))


if __name__ == "__main__":
    run(websites)
