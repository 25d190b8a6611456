"""The kubelet's pure rules for a pod's status, events and logs. The agent and the simulated nodes share them."""
