"""Explains why a pod cannot resolve a Service's name."""

from __future__ import annotations

from steersman.answers import Finding
from steersman.types import Pod, Service
from steersman_common.nodes.inspections import Lookup, Resolution
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, Grade, listed, wrong
from steersman_control.insight.why.fixes import Fix, Reason, advise_check
from steersman_control.insight.why.observe.pods import pods
from steersman_control.transport.questions import Unchecked

STEP = "name resolution"


def of_service(view: View, service: Service, client: Pod) -> Explanation:
    """Check that a pod resolves a Service's name. A FINE result has a finding that says what was checked."""
    reply = view.nodes.resolve(client, service)
    if isinstance(reply, Unchecked):
        return _unchecked(reply)
    if reply.lookup is Lookup.NO_RECORD and service.headless:
        return _unchecked(Unchecked("a headless Service has DNS records only for its ready pods, and none was found"))
    if reply.addresses and reply.lookup is not Lookup.FULL_NAME_ONLY and _is_right(service, reply):
        finding = Finding(text=f"{STEP}: {reply.name} is {listed(reply.addresses)}")
        return Explanation(grade=Grade.FINE, state="", findings=(finding,))
    if reply.lookup is Lookup.OTHER_NAMESERVER and client.spec.dns_policy == "None":
        cause = Cause(
            "wrong-dns-policy",
            "that pod has dnsPolicy None and uses the nameserver {nameserver}, which was not queried",
            nameserver=reply.nameserver,
        )
        return Explanation(
            grade=Grade.WAITING,
            state=f"probably cannot be resolved by pod {client.name}",
            cause=cause,
            remedy="unless that server forwards to the cluster's DNS, set dnsPolicy: ClusterFirst",
            undecided=True,
        )
    cause, remedy = _failure(view, client, reply)
    state = f"cannot be resolved as {reply.name} by pod {client.name}"
    return wrong(state, cause, remedy)


def _unchecked(unchecked: Unchecked) -> Explanation:
    return Explanation(grade=Grade.FINE, state="", findings=(unchecked.finding(STEP),), undecided=True)


def _is_right(service: Service, reply: Resolution) -> bool:
    return reply.lookup is Lookup.RESOLVED if service.headless else service.spec.cluster_ip in reply.addresses


def _failure(view: View, client: Pod, reply: Resolution) -> Reason:
    """Return the cause and the remedy for a lookup that failed or returned a wrong address."""
    node = client.spec.node_name
    workload = pods.workload_of(view, client)
    use_full_name = f"use the name {reply.full_name}"
    match reply.lookup:
        case Lookup.HOSTS_FILE:
            origin = (
                "is the pod's own hostname" if client.status.pod_ip in reply.addresses else "is in the pod's /etc/hosts"
            )
            cause = Cause(
                "name-in-hosts-file",
                "that name {origin}, with the address {addresses}",
                origin=origin,
                addresses=reply.addresses[0],
            )
            return cause, use_full_name
        case Lookup.RESOLVED:
            cause = Cause(
                "search-domain-shadows",
                "the pod's search domains lead to {addresses} first",
                addresses=listed(reply.addresses),
            )
            return cause, use_full_name
        case Lookup.NO_RESPONSE:
            cause = Cause(
                "dns-not-responding",
                "the cluster's DNS server {nameserver} does not respond on node {node}",
                nameserver=reply.nameserver,
                node=node,
            )
            return cause, advise_check("check the node", "steer why node/{}", node)
        case Lookup.NO_RECORD:
            cause = Cause(
                "dns-record-missing",
                "the DNS server on node {node} has no record for {full_name}",
                node=node,
                full_name=reply.full_name,
            )
            return cause, advise_check(
                "if the Service was not created just now, check the node", "steer why node/{}", node
            )
    effect = f"uses the nameserver {reply.nameserver} instead of the cluster's"
    alternative = ""
    if reply.lookup is Lookup.FULL_NAME_ONLY:
        effect = "lacks the cluster's search domains"
        alternative = f", or {use_full_name}"

    def set_policy(name: str) -> Fix:
        text = f"set dnsPolicy: {name} in {workload}{alternative}"
        return Fix(text, workload, {"dnsPolicy": name}, client, namespace=client.namespace)

    policy = client.spec.dns_policy
    if client.spec.host_network and policy != "ClusterFirstWithHostNet":
        cause = Cause(
            "wrong-dns-policy",
            "that pod has hostNetwork without dnsPolicy ClusterFirstWithHostNet, so it {effect}",
            effect=effect,
        )
        return cause, set_policy("ClusterFirstWithHostNet")
    if policy in ("Default", "None"):
        cause = Cause(
            "wrong-dns-policy", "that pod has dnsPolicy {policy}, so it {effect}", policy=policy, effect=effect
        )
        return (
            cause,
            set_policy("ClusterFirst"),
        )
    cause = Cause("resolv-conf-changed", "that pod's /etc/resolv.conf was changed, and {effect}", effect=effect)
    return cause, f"restore the file{alternative}"
