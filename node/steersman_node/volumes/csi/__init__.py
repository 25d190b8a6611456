"""CSI: volumes of drivers that run as pods, called over their sockets as the kubelet calls them.

`registration` discovers drivers, and `request` builds the calls' arguments. `plugin`, `expansion` and `teardown` make the
calls in order, and `records` stores their progress. `manager` connects these to the agent.

The cluster supports these features, with the drivers' sidecars unchanged:

- File systems, block devices, read-only volumes, `mountOptions`, and inline volumes.
- The CSIDriver fields `attachRequired`, `podInfoOnMount`, `fsGroupPolicy`, `tokenRequests`,
  `serviceAccountTokenInSecrets`, `requiresRepublish`, `storageCapacity`, `volumeLifecycleModes` and
  `nodeAllocatableUpdatePeriodSeconds`. With the last one, a pod whose node cannot attach more volumes fails with
  `VolumeAttachmentLimitExceeded`, and is replaced on another node.
- Republishing once a minute, and whenever an object that the pod refers to changes.
- Online expansion, through the driver's resizer, and on the node if the driver requires it.
- Scheduling by attach limits, CSIStorageCapacity, `allowedTopologies` and the volume's node affinity.
- VolumeAttributesClasses, which are passed to the sidecars. A class cannot be deleted while it is in use.
- Snapshots, with the CustomResourceDefinitions and the controller of external-snapshotter.
- The metrics `kubelet_volume_stats_*`.

Each call times out after two minutes, and the pod then gets an event. An unreachable node gets no new attachment. The
taint `node.kubernetes.io/out-of-service` detaches a failed node's volumes at once, as `steer node recover` does.
"""
