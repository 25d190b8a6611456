node_flags: [] # further flags of steer-node run
node_shutdown_grace_period: 0 # time for pods to terminate when the host shuts down, such as 30s; 0 disables graceful node shutdown
node_shutdown_grace_period_critical_pods: 0 # the part of that time that is reserved for critical pods
node_pods_cgroup: steersman.slice/steersman-pods.service # with cgroup v2: the subtree that systemd delegates to the agent
node_ready_s: 300 # how long a node may take to be Ready
