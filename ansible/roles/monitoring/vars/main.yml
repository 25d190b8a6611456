monitoring_hosts_entries: |
  {% for host in groups['control'] %}
  {{ hostvars[host].steersman_address }} kubernetes
  {% endfor %}
monitoring_active_targets: "{{ monitoring_targets.json.data.activeTargets | default([]) }}"
monitoring_unscraped_jobs: >-
  {{ ['apiserver', 'kube-state-metrics']
     | difference(monitoring_active_targets | selectattr('health', 'eq', 'up') | map(attribute='scrapePool')) }}
