control_facts: "{{ groups['control'] | map('extract', hostvars, 'common_look') | list }}"
control_joined_nodes: >-
  {{ groups['nodes'] | default([]) | map('extract', hostvars) | selectattr('common_look', 'defined')
  | selectattr('common_look.has_joined') | map(attribute='inventory_hostname') | list }}
# No host of this run has belonged to the cluster, except members that an interrupted first run has started.
control_looks_new: >-
  {{ control_joined_nodes | length == 0 and
  control_facts | selectattr('was_member') | rejectattr('initial_cluster', 'eq', steersman_initial_cluster) | list | length == 0 }}
# With an external etcd, members have no log, and the list of initial members creates nothing.
control_uses_etcd: "{{ control_flags | join(' ') is search('etcd://') }}"
# Whether to create the cluster.
control_founding: >-
  {{ control_uses_etcd | bool or (control_looks_new | bool and
  control_other_nodes.results | default([]) | selectattr('stat', 'defined') | selectattr('stat.exists') | list | length == 0) }}
control_own_queries: "{{ steersman_monitoring }}/prometheus/autoscaler.yaml"
control_has_queries: >-
  {{ groups['monitoring'] | default([]) | length > 0 and
  (control_own_queries is file or control_queries_file.stat.exists | default(false)) }}
control_prometheus: "//{{ hostvars[groups['monitoring'][0]].steersman_address | steersman_host_port('') }}"
control_all_flags: >-
  {{ ['--cluster-cidr=' ~ steersman_cluster_cidr, '--service-cidr=' ~ steersman_service_cidr, '--dns-ip=' ~ steersman_dns_ip,
  '--cluster-domain=' ~ steersman_cluster_domain]
  + (['--load-balancer-addresses=' ~ steersman_load_balancer_addresses | replace(' ', '')] if steersman_load_balancer_addresses else [])
  + (['--disable=' ~ steersman_disabled | join(',')] if steersman_disabled else [])
  + (['--ip-family=' ~ steersman_ip_family] if steersman_ip_family != 'ipv4' else [])
  + (['--profile=' ~ steersman_profile] if steersman_profile != 'default' else [])
  + (['--autoscaler-metrics=' ~ steersman_etc ~ '/autoscaler.yaml'] if control_has_queries | bool else [])
  + control_flags | steersman_with_encryption(steersman_cluster_hosts | map('extract', hostvars) | list) }}
# In Base64, because Ansible would turn the JSON of the encryption keys into a mapping. Null removes a file.
control_keys:
  ca.crt: "{{ lookup('ansible.builtin.file', steersman_ca, rstrip=false) | b64encode }}"
  ca.key: "{{ lookup('ansible.builtin.file', steersman_secrets ~ '/pki/ca.key', rstrip=false) | b64encode }}"
  encryption-keys.json: "{{ lookup('ansible.builtin.file', steersman_secrets ~ '/pki/encryption-keys.json', rstrip=false) | b64encode }}"
  ca-rotation.key: >-
    {{ lookup('ansible.builtin.file', steersman_secrets ~ '/pki/ca-rotation.key', rstrip=false) | b64encode
    if (steersman_secrets ~ '/pki/ca-rotation.key') is file else none }}
