# The specs of Kubernetes' end-to-end tests that fail in a lab. Every other spec must pass or skip itself.
#   cause: difference   The manual documents the difference. The suite fails if the spec passes.
#   cause: machine      Some test machines lack what the spec needs. A pass is accepted, and reported.
#   failure             A regular expression. A failure is accepted only if the spec's log matches.
#   family: true        `spec` is the beginning of several names.
#   only_if             A shell command. The entry applies only on machines where it succeeds.

- spec: "[sig-cluster-lifecycle] [Feature:BootstrapTokens] should delete the signed bootstrap tokens from clusterInfo ConfigMap when bootstrap token is deleted"
  cause: difference
  reason: Bootstrap tokens are not supported.
  failure: 'configmaps "cluster-info" not found'

- spec: "[sig-cluster-lifecycle] [Feature:BootstrapTokens] should delete the token secret when the secret expired"
  cause: difference
  reason: Bootstrap tokens are not supported.
  failure: 'token secret be deleted @ .*\n.*Unexpected error: \n.*\n +timed out waiting'

- spec: "[sig-cluster-lifecycle] [Feature:BootstrapTokens] should sign the new added bootstrap tokens"
  cause: difference
  reason: Bootstrap tokens are not supported.
  failure: 'configmaps "cluster-info" not found'

- spec: "[sig-network] DNS configMap nameserver"
  family: true
  cause: difference
  reason: They configure and query the pods of CoreDNS. The agent is the DNS server, and reads the ConfigMap coredns-custom instead.
  failure: 'Finding a DNS pod @ .*\n  \[FAILED\]'

- spec: "[sig-network] IngressClass [Feature:Ingress] should not set default value if no default IngressClass [Serial]"
  cause: difference
  reason: It needs a cluster without a default IngressClass, and every cluster has the class steersman.
  failure: 'Expected IngressClassName to be nil, got steersman'

- spec: "[sig-network] LoadBalancers [Feature:LoadBalancer] should handle load balancer cleanup finalizer for service [Slow]"
  cause: difference
  reason: It expects the finalizer of a cloud's controller. An address from the pool needs no clean-up.
  failure: 'Failed to wait for service to hasFinalizer=true'

- spec: "[sig-network] Networking should check kube-proxy urls"
  cause: difference
  reason: Its last step asks for /proxyMode on kube-proxy's port 10249, which is not served.
  failure: '\[FAILED\] Timed out .* http://localhost:10249/proxyMode'

- spec: "[sig-network] Proxy version v1 should proxy logs on node using proxy subresource"
  cause: difference
  reason: The API exposes no files of a host.
  failure: '\[FAILED\] the server could not find the requested resource'

- spec: "[sig-network] Proxy version v1 should proxy logs on node with explicit kubelet port using proxy subresource"
  cause: difference
  reason: The API exposes no files of a host.
  failure: '\[FAILED\] the server could not find the requested resource'

- spec: "[sig-node] Mount propagation should propagate mounts within defined scopes"
  cause: difference
  reason: After its checks in pods, it looks for the host's mounts with `pidof kubelet`. The agent has another name.
  failure: '\[FAILED\] Checking kubelet pid'

- spec: "[sig-node] kubelet Clean up pods on node kubelet should be able to delete 10 pods per node in 1m0s."
  cause: difference
  reason: It polls the kubelet's debugging path /runningpods, which is not served.
  failure: '(?s)Error checking running pods [^\n]* could not find the requested resource.*\[FAILED\] context deadline exceeded\n'

- spec: "[sig-node] PrivilegedPod [NodeConformance] should enable privileged commands [LinuxOnly]"
  cause: machine
  reason: It needs a kernel with dummy network devices.
  failure: '\[FAILED\] cmd \[ip link add dummy1 .* Operation not supported'

- spec: "[sig-network] LoadBalancers [Feature:LoadBalancer] should be able to switch session affinity for LoadBalancer service with Local traffic policy [Slow] [LinuxOnly]"
  cause: machine
  reason: It needs a load balancer that spreads connections over the nodes. In a lab one node announces the address, and it may have only one pod.
  failure: '\[FAILED\] Affinity shouldn.t hold but did'

- spec: "[sig-node] Pod InPlace Resize Container guaranteed qos - 1 container with resize policy"
  family: true
  cause: machine
  only_if: &no-capability "! setpriv --dump | grep -q sys_resource"
  reason: &oom-score A restarted Guaranteed container must have an oom_score_adj of -997. Without CAP_SYS_RESOURCE, nothing can lower that value.
  # The list of errors has this one, and nothing else.
  failure: &only-oom-score >-
    \n  : \[\n  container restart counts don't match expected: \[\n(  Timed out after .*\n.*\n.*\n +oom_score_adj value 0 not
    equal to expected -997 .*\n.*\n.*\n.*\n)+  \]\n  \]\n

- spec: "[sig-node] PLR Pod InPlace Resize [FeatureGate:InPlacePodLevelResourcesVerticalScaling] [Beta] PLR guaranteed qos - 1 container with resize policy"
  family: true
  cause: machine
  only_if: *no-capability
  reason: *oom-score
  failure: *only-oom-score

- spec: "[sig-storage] CSI Mock volume attach When CSIDriver AttachRequired changes from true to false should cleanup VolumeAttachment properly [Slow]"
  cause: difference
  reason: Its driver mounts only attached volumes, so it passes only if the volume is detached while it is mounted. We never do that.
  failure: 'ControllerPublishVolume must be called|Failed to delete VolumeAttachment'

- spec: "[sig-testing] Invariant Metrics should enable checking invariant metrics"
  cause: difference
  reason: It reads the metrics that compare kube-apiserver's two implementations of validation. A member has only one.
  failure: 'Invariant failed for missing metric: apiserver_validation_declarative_validation_'
