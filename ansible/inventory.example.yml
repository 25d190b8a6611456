# Copy to inventory.yml and fill in your hosts: Debian 12 or 13, reachable by SSH with a user who may become root.
all:
  vars:
    ansible_user: root
    steersman_cluster: example # its name on this machine, in ~/.steersman
  children:
    control: # 1, 3 or 5
      hosts:
        control-1: { ansible_host: 192.0.2.11, steersman_address: 192.0.2.11 }
    nodes:
      hosts:
        node-1: { ansible_host: 192.0.2.101, steersman_address: 192.0.2.101 }
        node-2: { ansible_host: 192.0.2.102, steersman_address: 192.0.2.102 }
    monitoring: # none, or one host with Prometheus; it may be one of those above
      hosts: {}
    storage: # none, or one host with a disk that all nodes share, by NFS; it may be one of those above
      hosts: {}
