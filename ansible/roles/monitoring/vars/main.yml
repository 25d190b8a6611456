monitoring_hosts_entries: |
  {% for host in groups['control'] %}
  {{ hostvars[host].steersman_address }} kubernetes
  {% endfor %}
monitoring_active_targets: "{{ monitoring_targets.json.data.activeTargets | default([]) }}"
monitoring_unscraped_jobs: >-
  {{ ['apiserver', 'kube-state-metrics']
     | difference(monitoring_active_targets | selectattr('health', 'eq', 'up') | map(attribute='scrapePool')) }}
monitoring_exposure: "{{ monitoring_decided.stdout | from_json }}"
monitoring_grafana_url: "{{ monitoring_exposure.grafana_url or 'http://127.0.0.1:3000' }}"
monitoring_grafana_tunnel: >-
  ssh -N -L 3000:{{ monitoring_exposure.grafana_local_url | urlsplit('netloc') }}
  {{ ansible_user ~ '@' if ansible_user is defined else '' }}{{ ansible_host | default(inventory_hostname) }}
monitoring_step: "{{ steersman_tools | quote }}/python -P -m steersman_monitoring.steps"
monitoring_plan: "{{ monitoring_installed.stdout | from_json }}"
