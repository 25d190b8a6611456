"""The pod network of one host, as the node agent uses it.

The agent creates one `PodNetwork`, and starts it once the control plane has sent the node's pod range. The agent
attaches each pod's network namespace before the containers start, and passes its view of the cluster to `sync` after
every change. All changes are made in the process's network namespace. `start` also runs the cluster's DNS server on
`HostNetwork.dns_ip`, as a process that outlives the agent, and `sync` updates its records.

    network = PodNetwork(HostNetwork(node_name="node-1", host_ip="172.29.0.101"), clock)
    await network.start("10.244.1.0/24")
    allocation = Ipam("10.244.1.0/24").allocate(pod.uid, used)        # used: {uid: address} of this node's pods
    await network.attach(pod.uid, "/…/netns/…", allocation.address)   # safe to repeat after a restart
    await network.retain(live_uids)                                   # after a restart: removes the links of other pods
    await network.sync(NetworkView(nodes, services, endpoint_slices, namespaces))
    await network.detach(pod.uid)
    await network.stop()                                              # leave_pods=True (default): pods keep their network

PYTEST_DONT_REWRITE: we ship a pytest plug-in, so pytest would warn if this is imported before it starts.
"""
