"""The pod network of one host, as the node agent uses it.

The agent makes one `PodNetwork`, starts it when the control plane has sent it the node's pod range, attaches a pod's network
namespace before the pod's containers start, and hands over its view of the cluster after every change. Everything acts
in the network namespace that the process is in. The cluster's DNS server is part of it: `start` runs it on
`HostNetwork.dns_ip`, as a process that outlives the agent, and `sync` sends it the names.

    network = PodNetwork(HostNetwork(node_name="node-1", host_ip="172.29.0.101"), clock)
    await network.start("10.244.1.0/24")
    allocation = Ipam("10.244.1.0/24").allocate(pod.uid, used)        # used: {uid: address} of the pods held here
    await network.attach(pod.uid, "/…/netns/…", allocation.address)   # once more after a restart: harmless
    await network.retain(live_uids)                                   # after a restart: reclaims what nobody owns
    await network.sync(NetworkView(nodes, services, endpoint_slices, namespaces))
    await network.detach(pod.uid)
    await network.stop()                                              # leave_pods=True (default): pods keep their network

`net.services.environment` gives a pod's environment variables for discovery (docker-link and SERVICE_HOST forms).
"""
