from __future__ import annotations

from steersman_node.envoy.api import discovery_pb2 as pb
from steersman_node.envoy.api import endpoint_pb2
from steersman_node.envoy.discovery import TABLES_MAX, DeltaStream
from steersman_node.envoy.resources import CLUSTERS, ENDPOINTS, LISTENERS, ROUTES, SECRETS, Resource, packed

BODY = packed(endpoint_pb2.ClusterLoadAssignment())


def snapshot(**versions: str):
    """Of each name a cluster with endpoints, a listener and its routes; a version by name."""
    resources = {name: Resource(version, BODY) for name, version in versions.items()}
    return dict.fromkeys((CLUSTERS, ENDPOINTS, LISTENERS, ROUTES), resources)


FOLLOWING = {CLUSTERS: ENDPOINTS, LISTENERS: ROUTES}


class Envoy:
    """Answers as Envoy does: it asks for the endpoints of the clusters that it is sent, and the routes of listeners."""

    def __init__(self, stream: DeltaStream, held: dict[str, str] | None = None) -> None:
        self.stream = stream
        for kind in (CLUSTERS, LISTENERS):
            stream.receive(pb.DeltaDiscoveryRequest(type_url=kind, initial_resource_versions=held or {}))
        if held:
            for kind in (ENDPOINTS, ROUTES):
                names = list(held)
                request = pb.DeltaDiscoveryRequest(
                    type_url=kind, resource_names_subscribe=names, initial_resource_versions=held
                )
                stream.receive(request)

    def listen(self, refuse: str = "") -> list[tuple[str, list[str], list[str]]]:
        """Receive and acknowledge everything that is sent."""
        responses = []
        while (response := self.stream.next_response()) is not None:
            names = [one.name for one in response.resources]
            responses.append((response.type_url.rpartition(".")[2], names, list(response.removed_resources)))
            answer = pb.DeltaDiscoveryRequest(type_url=response.type_url, response_nonce=response.nonce)
            if refuse in names:
                answer.error_detail.message = "no"
            self.stream.receive(answer)
            if following := FOLLOWING.get(response.type_url):
                self.stream.receive(
                    pb.DeltaDiscoveryRequest(
                        type_url=following,
                        resource_names_subscribe=names,
                        resource_names_unsubscribe=response.removed_resources,
                    )
                )
        return responses


def test_routes_come_when_their_clusters_have_endpoints():
    responses = Envoy(DeltaStream(snapshot(a="1"))).listen()
    assert [kind for kind, _, _ in responses] == ["Cluster", "ClusterLoadAssignment", "Listener", "RouteConfiguration"]


def test_routes_wait_for_endpoints_that_envoy_has_not_asked_for():
    stream = DeltaStream(snapshot(a="1"))
    for kind in (CLUSTERS, LISTENERS):
        stream.receive(pb.DeltaDiscoveryRequest(type_url=kind))
    response = stream.next_response()
    stream.receive(pb.DeltaDiscoveryRequest(type_url=CLUSTERS, response_nonce=response.nonce))
    assert stream.next_response() is None
    assert stream.waits
    assert stream.next_response(patient=False).type_url == LISTENERS


def test_what_differs_is_sent_and_clusters_go_last():
    envoy = Envoy(DeltaStream(snapshot(a="1", b="1")))
    envoy.listen()
    envoy.stream.snapshot = snapshot(b="1", c="1")
    responses = envoy.listen()
    assert responses[0] == ("Cluster", ["c"], [])
    assert responses[-1] == ("Cluster", [], ["a"])
    assert not envoy.stream.waits


def test_large_tables_go_one_by_one_and_in_turn():
    body = packed(endpoint_pb2.ClusterLoadAssignment(cluster_name="x" * TABLES_MAX))
    stream = DeltaStream({})
    stream.receive(pb.DeltaDiscoveryRequest(type_url=ROUTES, resource_names_subscribe=["b", "a"]))
    responses = []
    for version in "1234":  # both change again before Envoy has answered
        stream.snapshot = {ROUTES: dict.fromkeys("ba", Resource(version, body))}
        response = stream.next_response()
        responses.append([one.name for one in response.resources])
        stream.receive(pb.DeltaDiscoveryRequest(type_url=ROUTES, response_nonce=response.nonce))
    assert responses == [["a"], ["b"], ["a"], ["b"]]


def test_an_envoy_that_has_everything_is_sent_nothing():
    assert Envoy(DeltaStream(snapshot(a="1")), {"a": "1"}).listen() == []


def test_what_was_refused_is_not_offered_again_until_it_changes():
    answers = []
    envoy = Envoy(DeltaStream(snapshot(a="1"), lambda kind, sent, reason: answers.append((kind, sent, reason))))
    envoy.listen(refuse="a")
    assert (LISTENERS, {"a": "1"}, "no") in answers
    assert envoy.listen() == []
    envoy.stream.offer_again(LISTENERS, ["a"])
    assert envoy.listen()[0] == ("Listener", ["a"], [])
    envoy.stream.snapshot = snapshot(a="2")
    assert envoy.listen()


def test_an_awaited_certificate_is_not_reported_as_missing():
    stream = DeltaStream({})
    stream.receive(pb.DeltaDiscoveryRequest(type_url=SECRETS, resource_names_subscribe=["10.0.0.1"]))
    assert stream.next_response() is None
    stream.snapshot = {SECRETS: {"10.0.0.1": Resource("1", BODY)}}
    response = stream.next_response()
    assert [one.name for one in response.resources] == ["10.0.0.1"]


def test_one_bad_resource_does_not_hold_back_the_others_of_its_response():
    answers = []
    stream = DeltaStream(snapshot(a="1", b="1", c="1", d="1"), lambda *answer: answers.append(answer))
    Envoy(stream).listen(refuse="c")
    for kind in (CLUSTERS, LISTENERS):
        verdicts = {name: reason for about, sent, reason in answers if about == kind for name in sent}
        assert verdicts == {"a": "", "b": "", "c": "no", "d": ""}


def test_routes_do_not_wait_for_the_endpoints_of_a_rejected_cluster():
    stream = DeltaStream(snapshot(a="1") | {CLUSTERS: {"a": Resource("1", BODY, endpoints="a")}})
    for kind in (CLUSTERS, LISTENERS):
        stream.receive(pb.DeltaDiscoveryRequest(type_url=kind))
    rejection = pb.DeltaDiscoveryRequest(type_url=CLUSTERS, response_nonce=stream.next_response().nonce)
    rejection.error_detail.message = "no"
    stream.receive(rejection)
    assert stream.next_response().type_url == LISTENERS


def test_a_changed_cluster_is_sent_its_endpoints_again_before_it_is_acknowledged():
    """Envoy does not use the cluster until then, and holds back its acknowledgement."""
    envoy = Envoy(DeltaStream(snapshot(a="1")))
    envoy.listen()
    envoy.stream.snapshot = {**snapshot(a="1"), CLUSTERS: {"a": Resource("2", BODY, endpoints="a")}}
    responses = [envoy.stream.next_response() for _ in range(2)]
    assert [(response.type_url, response.resources[0].name) for response in responses] == [
        (CLUSTERS, "a"),
        (ENDPOINTS, "a"),
    ]
