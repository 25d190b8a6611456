# Derived from the settings, for the installer's steps (library/steersman_step.py).
steersman_host:
  name: "{{ inventory_hostname }}"
  address: "{{ steersman_address }}"
  servers: "{{ steersman_members }}"
  home: "{{ steersman_home }}"
  etc: "{{ steersman_etc }}"
  data: "{{ steersman_data }}"

steersman_cluster_hosts: "{{ groups['control'] | union(groups['nodes'] | default([])) }}"

steersman_initial_cluster: >-
  {% for host in groups['control'] -%}
  {{ host }}={{ hostvars[host].steersman_address | steersman_host_port(steersman_raft_port) }}{{ '' if loop.last else ',' }}
  {%- endfor %}

steersman_node_flags: >-
  {{ steersman_registry_mirrors.items() | map('join', '=') | map('regex_replace', '^', '--registry-mirror=') | list
  + (['--shutdown-grace-period=' ~ node_shutdown_grace_period,
  '--shutdown-grace-period-critical-pods=' ~ node_shutdown_grace_period_critical_pods | default(0)]
  if node_shutdown_grace_period | default(0) | string not in ('0', '0s') else [])
  + node_flags | default([]) }}

# steersman_disable as a list. k3s's spelling, with commas, works too.
steersman_disabled: "{{ [steersman_disable] | flatten | join(',') | regex_findall('[^, ]+') }}"
