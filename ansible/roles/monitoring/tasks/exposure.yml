# Changes nothing. monitoring/steersman_monitoring/exposure.py decides who can reach this host's servers, or refuses.
- name: Read the host's addresses and Grafana's, and try systemd's address filter
  ansible.builtin.command:
    cmd: /usr/bin/python3 -I -
    stdin: "{{ lookup('ansible.builtin.file', 'listening.py') }}"
  register: monitoring_listening
  changed_when: false
  check_mode: false

- name: Look for the autoscaler's file, which names Prometheus' own port
  ansible.builtin.stat: { path: "{{ steersman_etc }}/autoscaler.yaml", get_checksum: false }
  delegate_to: "{{ groups['control'][0] }}"
  register: monitoring_autoscaler_file
  when: not (monitoring_listening.stdout | from_json).filters_addresses

- name: Decide who can reach Grafana and Prometheus
  ansible.builtin.command:
    cmd: "{{ monitoring_step }} exposure"
    stdin: "{{ request | combine(monitoring_listening.stdout | from_json) | to_json }}"
  vars:
    request:
      address: "{{ steersman_address }}"
      client_address: "{{ hostvars[inventory_hostname] | steersman_for_clients }}"
      other_hosts: >-
        {{ steersman_cluster_hosts | difference([inventory_hostname]) | map('extract', hostvars, 'steersman_address') | list }}
      pod_ranges: "{{ steersman_cluster_cidr | steersman_ranges(steersman_ip_family, 'fd00:10:244::/48') }}"
      has_autoscaler_file: >-
        {{ monitoring_autoscaler_file.stat.exists | default(false) or (steersman_monitoring ~ '/prometheus/autoscaler.yaml') is file }}
      grafana_address: "{{ monitoring_grafana_address }}"
      clients: "{{ monitoring_clients }}"
      allow_clear_text: "{{ steersman_allow_clear_text | bool }}"
  register: monitoring_decided
  changed_when: false
  failed_when: false
  check_mode: false
  delegate_to: localhost
  become: false

- name: Check that nothing is exposed without a choice
  ansible.builtin.assert:
    that: monitoring_decided.rc == 0
    fail_msg: "{{ inventory_hostname }}: {{ monitoring_decided.stderr | default(monitoring_decided.msg, true) }}"
    quiet: true
