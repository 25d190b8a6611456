# Writes a member's files, and starts the members of a new cluster. Members join and restart one at a time, in turn.yml.
- name: Stop in check mode if the certificates do not exist yet
  ansible.builtin.meta: end_host
  when: ansible_check_mode and steersman_ca is not file

# After the control hosts were reinstalled, only the nodes show that a cluster exists.
- name: Ask the nodes outside --limit whether they have joined a cluster
  ansible.builtin.stat:
    path: "{{ hostvars[item].steersman_data | default(steersman_data) }}/node/identity.json"
  loop: >-
    {{ groups['nodes'] | default([]) | map('extract', hostvars) | rejectattr('common_look', 'defined')
    | map(attribute='inventory_hostname') | list }}
  when: not control_uses_etcd | bool and control_looks_new | bool and control_facts | rejectattr('has_log') | list | length > 0
  delegate_to: "{{ item }}"
  register: control_other_nodes
  failed_when: false
  ignore_unreachable: true
  any_errors_fatal: false # this, like run_once, would end the play despite ignore_unreachable

- name: Check that those nodes have answered
  ansible.builtin.assert:
    that: silent | length == 0
    fail_msg: >-
      Cannot tell whether a cluster exists already, because these nodes did not answer: {{ silent | join(', ') }}.
      Make them reachable, or leave them out of the inventory until they exist.
    quiet: true
  vars:
    silent: >-
      {{ control_other_nodes.results | default([]) | rejectattr('skip_reason', 'defined') | rejectattr('stat', 'defined')
      | map(attribute='item') | list }}
  when: control_founding | bool and not common_new_ca.changed | default(false) # in a first run, they may not exist yet

# The role `monitoring` connects the autoscaler without a file. Earlier releases needed one, and a host that has it keeps it:
# it may have a user's rules, and a rollback needs it.
- name: Look for the autoscaler's file
  ansible.builtin.stat: { path: "{{ steersman_etc }}/autoscaler.yaml", get_checksum: false }
  register: control_queries_file
  when: groups['monitoring'] | default([]) | length > 0

- name: Install the autoscaler's rules, if the checkout has any
  steersman_files:
    files:
      - path: "{{ steersman_etc }}/autoscaler.yaml"
        content: "{{ lookup('ansible.builtin.file', control_own_queries) | replace('//monitoring:', control_prometheus) }}"
  register: control_queries
  when: groups['monitoring'] | default([]) | length > 0 and control_own_queries is file

- name: Keep Prometheus' address in the autoscaler's file current
  ansible.builtin.replace:
    path: "{{ steersman_etc }}/autoscaler.yaml"
    regexp: "^(prometheus: http:)//.*:9090$"
    replace: '\1{{ control_prometheus }}9090'
  register: control_queries_address
  when: control_queries_file.stat.exists | default(false) and control_own_queries is not file

- name: Install the member
  steersman_step:
    step: configure_member
    host: "{{ steersman_host }}"
    settings:
      release: "{{ common_release.id }}"
      cluster: "{{ steersman_identity }}"
      ports: { rest: "{{ steersman_rest_port }}", grpc: "{{ steersman_grpc_port }}", raft: "{{ steersman_raft_port }}" }
      control_flags: "{{ control_all_flags }}"
      node_flags: "{{ steersman_node_flags }}" # for hosts that are added with `steer cluster join`
      tls_sans: "{{ steersman_tls_sans + [steersman_client_address | default('')] | select | list }}"
      open_firewall: "{{ steersman_open_firewall | bool }}"
      initial_cluster: "{{ steersman_initial_cluster if control_founding | bool else '' }}"
      restart: "{{ control_queries is changed or control_queries_address is changed }}"
    secrets:
      keys: "{{ control_keys }}"

# After the installation, because restore.yml needs installed members.
- name: Check that the cluster's data exists
  ansible.builtin.assert:
    that: control_founding | bool or control_facts | selectattr('has_log') | list | length > 0
    fail_msg: >-
      These hosts belong to an existing cluster, but no control host has a Raft log in {{ steersman_data }}/control. The playbook
      will not create a second, empty cluster. Mount the disks that have the data, or run restore.yml. Then run site.yml again.
      To start over instead, run `steer cluster uninstall --force` on every host.
    quiet: true
  run_once: true
