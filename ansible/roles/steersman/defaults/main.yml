# Settings that several roles and plays share. Set the host variable steersman_address to the address at which the other
# hosts reach that host. It must not be behind NAT. If clients reach the host at another address, set steersman_client_address.
steersman_cluster: lab

# On the machine that Ansible runs on: the release to install (scripts/build-release), and the cluster's secrets: its CA, the
# administrator's certificate, the configuration for steer and kubectl.
steersman_release: "{{ playbook_dir }}/../build/steersman-release.tar.gz"
steersman_secrets: "{{ lookup('ansible.builtin.env', 'HOME') }}/.steersman/clusters/{{ steersman_cluster }}"
steersman_ca: "{{ steersman_secrets }}/pki/ca.crt"
# The identity that each host records, to distinguish clusters with the same name.
# After a CA rotation, the first line of ca.crt has the identity that the cluster began with.
steersman_identity: >-
  {{ steersman_cluster }}
  {{ ((lookup('ansible.builtin.file', steersman_ca) | regex_search('(?<=^Cluster identity: )[0-9a-f]+'))
  or (lookup('ansible.builtin.file', steersman_ca) | hash('sha256'))[:12]) if steersman_ca is file else '(new)' }}
steersman_monitoring: "{{ playbook_dir }}/../monitoring/steersman_monitoring" # the configuration files for Prometheus and Grafana
steersman_tools: "{{ playbook_dir }}/../.venv/bin"
steersman_steer: "{{ steersman_tools | quote }}/steer --config {{ steersman_secrets | quote }}/config.yaml"

# On the hosts.
steersman_home: /opt/steersman
steersman_data: /var/lib/steersman
steersman_etc: /etc/steersman

steersman_grpc_port: 7443
steersman_raft_port: 7444
steersman_rest_port: 6443

# The address plan; it cannot be changed later.
steersman_cluster_cidr: 10.244.0.0/16
steersman_service_cidr: 10.96.0.0/16
steersman_dns_ip: 10.96.0.10
steersman_cluster_domain: cluster.local

# The address pool for LoadBalancer Services: free addresses in the nodes' network, such as 192.0.2.200-192.0.2.220.
# For clusters without a pool, see docs/operating/load-balancers.md.
steersman_load_balancer_addresses: ""

# The built-in components that leave Ingresses or LoadBalancer Services to your own add-on, in a new cluster: a list of
# traefik and servicelb. `steer cluster components` changes this later.
steersman_disable: []

# ipv4, dual or ipv6. With ipv6, every steersman_address is IPv6. See docs/operating/pod-networking.md#ipv6.
steersman_ip_family: ipv4

# The cluster's security defaults: default or hardened (docs/operating/hardening.md).
steersman_profile: default

# More names and addresses for the API's certificate, such as a load balancer's.
steersman_tls_sans: []

# Whether to open a new member's ports in ufw or firewalld. Otherwise the playbook only names them.
steersman_open_firewall: true

# Whether the cluster may reach its monitoring host and its storage host over public addresses. Prometheus' password, the
# metrics and the shared volumes' data then cross the internet in clear text.
steersman_allow_clear_text: false

# Registries that are reached under another address: {"docker.io": "http://192.0.2.2:5000"}.
steersman_registry_mirrors: {}

steersman_members: >-
  {{ groups['control'] | map('extract', hostvars, 'steersman_address') | map('steersman_host_port', steersman_grpc_port) | list }}

steersman_scrape_interval: 15s # of Prometheus, where the inventory has a group "monitoring"
