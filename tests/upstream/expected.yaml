# The specs of Kubernetes' end-to-end tests that fail in a lab. Every other spec must pass or skip itself.
#   cause: difference   The manual documents the difference. The suite fails if the spec passes.
#   cause: machine      Some test machines lack what the spec needs. Any outcome is accepted, and a pass is reported.
#   family_failure      A regular expression. `spec` is then the beginning of several names, and a failure is accepted
#                       only if the spec's log matches.

- spec: "[sig-api-machinery] health handlers should contain necessary checks"
  cause: difference
  reason: It expects the names of kube-apiserver's internal start-up hooks. A member has no such hooks.

- spec: "[sig-cluster-lifecycle] [Feature:BootstrapTokens] should delete the signed bootstrap tokens from clusterInfo ConfigMap when bootstrap token is deleted"
  cause: difference
  reason: Bootstrap tokens are not supported.

- spec: "[sig-cluster-lifecycle] [Feature:BootstrapTokens] should delete the token secret when the secret expired"
  cause: difference
  reason: Bootstrap tokens are not supported.

- spec: "[sig-cluster-lifecycle] [Feature:BootstrapTokens] should sign the new added bootstrap tokens"
  cause: difference
  reason: Bootstrap tokens are not supported.

- spec: "[sig-network] DNS configMap nameserver"
  cause: difference
  reason: They configure and query the pods of CoreDNS. The agent is the DNS server, and reads the ConfigMap coredns-custom instead.
  family_failure: 'Finding a DNS pod @ .*\n  \[FAILED\]'

- spec: "[sig-network] IngressClass [Feature:Ingress] should not set default value if no default IngressClass [Serial]"
  cause: difference
  reason: It needs a cluster without a default IngressClass, and every cluster has the class steersman.

- spec: "[sig-network] LoadBalancers [Feature:LoadBalancer] should handle load balancer cleanup finalizer for service [Slow]"
  cause: difference
  reason: It expects the finalizer of a cloud's controller. An address from the pool needs no clean-up.

- spec: "[sig-network] Networking should check kube-proxy urls"
  cause: difference
  reason: Its last step asks for /proxyMode on kube-proxy's port 10249, which is not served.

- spec: "[sig-network] Proxy version v1 should proxy logs on node using proxy subresource"
  cause: difference
  reason: The API exposes no files of a host.

- spec: "[sig-network] Proxy version v1 should proxy logs on node with explicit kubelet port using proxy subresource"
  cause: difference
  reason: The API exposes no files of a host.

- spec: "[sig-node] Mount propagation should propagate mounts within defined scopes"
  cause: difference
  reason: Its last step runs `pidof kubelet`, and the agent has another name.

- spec: "[sig-node] kubelet Clean up pods on node kubelet should be able to delete 10 pods per node in 1m0s."
  cause: difference
  reason: It polls the kubelet's debugging path /runningpods, which is not served.

- spec: "[sig-node] PrivilegedPod [NodeConformance] should enable privileged commands [LinuxOnly]"
  cause: machine
  reason: It needs a kernel with dummy network devices.

- spec: "[sig-network] LoadBalancers [Feature:LoadBalancer] should be able to switch session affinity for LoadBalancer service with Local traffic policy [Slow] [LinuxOnly]"
  cause: machine
  reason: It needs a load balancer that spreads connections over the nodes. In a lab one node announces the address, and it may have only one pod.

- spec: "[sig-node] Pod InPlace Resize Container guaranteed qos - 1 container with resize policy"
  cause: machine
  reason: &oom-score A restarted Guaranteed container must have an oom_score_adj of -997. Without CAP_SYS_RESOURCE, nothing can lower that value.
  # The list of errors has this one, and nothing else.
  family_failure: &only-oom-score >-
    \n  : \[\n  container restart counts don't match expected: \[\n(  Timed out after .*\n.*\n.*\n +oom_score_adj value 0 not
    equal to expected -997 .*\n.*\n.*\n.*\n)+  \]\n  \]\n

- spec: "[sig-node] PLR Pod InPlace Resize [FeatureGate:InPlacePodLevelResourcesVerticalScaling] [Beta] PLR guaranteed qos - 1 container with resize policy"
  cause: machine
  reason: *oom-score
  family_failure: *only-oom-score

- spec: "[sig-storage] CSI Mock volume attach When CSIDriver AttachRequired changes from true to false should cleanup VolumeAttachment properly [Slow]"
  cause: difference
  reason: Its driver mounts only attached volumes, so it passes only if the volume is detached while it is mounted. We never do that.
