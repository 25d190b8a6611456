"""Devices such as GPUs, which device plug-ins advertise and pods request as extended resources.

    plug-in ─► servers (kubelet.sock) or the plug-in watcher ─► registry ─► the Node's capacity
                                                                   │
    a container is about to start ─► allocator ─► the pod's checkpoint ─► injection ─► the container's spec

`plugin` is the connection to one plug-in, `selection` decides which devices a container gets, and `podresources` tells
monitoring agents the result. CDI devices are resolved by the runtime, in `steersman_node.runtime.oci.cdi`.
"""
