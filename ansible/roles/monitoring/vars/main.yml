monitoring_hosts_entries: |
  {% for host in groups['control'] %}
  {{ hostvars[host].steersman_address }} kubernetes
  {% endfor %}
monitoring_active_targets: "{{ monitoring_targets.json.data.activeTargets | default([]) }}"
monitoring_unscraped_jobs: >-
  {{ ['apiserver', 'kube-state-metrics']
     | difference(monitoring_active_targets | selectattr('health', 'eq', 'up') | map(attribute='scrapePool')) }}
monitoring_grafana_url: "http://{{ hostvars[inventory_hostname] | steersman_for_clients | steersman_host_port(3000) }}"
monitoring_step: "{{ steersman_tools | quote }}/python -P -c 'from steersman_servers import monitoring_step; monitoring_step()'"
monitoring_plan: "{{ monitoring_installed.stdout | from_json }}"
