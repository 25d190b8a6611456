# Preflight checks. Each problem is reported with its host and its fix, before anything is changed.
- name: Check the inventory
  ansible.builtin.assert:
    that: common_problems | length == 0
    fail_msg: "{{ inventory_hostname }}: {{ common_problems | join('; ') }}"
    quiet: true
  vars:
    controls: "{{ groups['control'] | default([]) | length }}"
    addresses: >-
      {{ groups['all'] | map('extract', hostvars) | selectattr('steersman_address', 'defined')
      | map(attribute='steersman_address') | list }}
    # A template without output gives None since ansible-core 2.19.
    common_problems: >-
      {{ (lookup('ansible.builtin.template', 'inventory-problems.j2') | default('', true)).splitlines() | select | list }}

- name: Note the time
  ansible.builtin.set_fact:
    common_asked_at: "{{ now().timestamp() }}"

- name: Run the installer's checks on the host
  ansible.builtin.raw: >-
    /usr/bin/python3 -I -S -c {{ lookup('ansible.builtin.file', role_path ~ '/../../../installer/steersman_installer/hostfacts.py') | quote }}
    {{ required | to_json | quote }}
  vars:
    required:
      address: "{{ steersman_address }}"
      cluster: "{{ steersman_identity }}"
      ports: >-
        {{ [steersman_rest_port | int, steersman_grpc_port | int, steersman_raft_port | int, steersman_grpc_port | int + 2]
        if inventory_hostname in groups['control'] else [] }}
      packages: "{{ common_packages }}"
      etc: "{{ steersman_etc }}"
      data: "{{ steersman_data }}"
      home: "{{ steersman_home }}"
      kernel_min: "{{ common_kernel_min }}"
      disk_min_mib: "{{ common_disk_min_mib }}"
      wants_wireguard: >-
        {{ steersman_cluster_hosts | map('extract', hostvars, 'steersman_address') | map('steersman_is_public') | list is any }}
  register: common_looked
  changed_when: false
  check_mode: false

- name: Save the facts
  ansible.builtin.set_fact:
    common_look: "{{ common_looked.stdout_lines | select('search', 'has_systemd') | last | from_json }}" # skips login scripts
    common_answered_at: "{{ now().timestamp() }}"

- name: Check the host
  ansible.builtin.assert:
    that: problems | length == 0
    fail_msg: >-
      {{ inventory_hostname }}: {{ problems | join('; ') }}
      {%- if common_look.cluster not in ('', steersman_identity) %}. If it is the same cluster, copy its
      {{ steersman_secrets }} to this machine{% endif %}
    quiet: true
  vars:
    # The host read its clock at some moment between the question and the answer. Logging in can take a minute.
    ahead_s: "{{ (common_look.time - common_answered_at | float) | int }}"
    behind_s: "{{ (common_asked_at | float - common_look.time) | int }}"
    off_s: "{{ [ahead_s | int, behind_s | int, 0] | max }}"
    clock_problem: >-
      its clock is {{ off_s }} s {{ 'ahead' if ahead_s | int > 0 else 'behind' }}: set it (chronyc makestep, or
      timedatectl set-time), or certificates will be rejected
    nat_problem: >-
      other hosts cannot reach {{ steersman_address }}, which is behind the NAT of VirtualBox or QEMU: set
      steersman_address to its address in a private or bridged network
    has_peers: "{{ groups['control'] | union(groups['nodes'] | default([])) | length > 1 }}"
    # A host that is already installed keeps getting updates.
    problems: >-
      {{ common_look.problems + ([clock_problem] if off_s | int > common_clock_limit_s | int else [])
      + ([nat_problem] if common_look.is_behind_nat and has_peers | bool and not common_look.cluster else []) }}

- name: Check that the cluster's ranges would not cut a new host off
  ansible.builtin.raw: >-
    /usr/bin/python3 -I -S -c {{ lookup('ansible.builtin.file', role_path ~ '/../../../installer/steersman_installer/overlaps.py') | quote }}
    {{ plan | to_json | quote }}
  vars:
    plan:
      ranges:
        steersman_cluster_cidr: "{{ steersman_cluster_cidr | steersman_ranges(steersman_ip_family, 'fd00:10:244::/48') }}"
        steersman_service_cidr: "{{ steersman_service_cidr | steersman_ranges(steersman_ip_family, 'fd00:10:96::/112') }}"
      address: "{{ steersman_address }}"
      members: "{{ groups['control'] | map('extract', hostvars, 'steersman_address') | list }}"
      runs_pods: "{{ inventory_hostname in groups['nodes'] | default([]) }}"
  when: not (common_look.has_joined if inventory_hostname in groups['nodes'] | default([]) else common_look.has_member)
  changed_when: false
  check_mode: false
