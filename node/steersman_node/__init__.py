"""The node agent: one process per node, `steer-node`.

Each of these imports only from the lines below it.

    main            the process
    flags           its command line
    kubeletapi      its listening ports
    agent           builds and runs the parts below

    status          the Node's status
    cleanup         garbage collection of containers and images
    network         pod addresses, Services and the mesh
    inspection      answers for `steer why`
    checks          checks of the Linux host, for `steer doctor`
    pressure        eviction and graceful shutdown

    pods            the lifecycle of each pod
    controlplane    the session with a member, and fencing
    metrics         resource usage
    volumes         volume plug-ins and CSI
    devices         device plug-ins
    plugins         the registration of CSI drivers and device plug-ins
    podspec         a container's limits and files in /etc
    envoy           the proxy for Ingresses, Gateways and the mesh

    runtime         containerd and images
    state           the pods and objects that the control plane sent
    host            files, mounts and system calls
    events          Kubernetes Events
    settings        settings and their defaults

PYTEST_DONT_REWRITE: we ship a pytest plug-in, so pytest would warn if this is imported before it starts.
"""
