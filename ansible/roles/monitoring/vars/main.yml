monitoring_hosts_entries: |
  {% for host in groups['control'] %}
  {{ hostvars[host].steersman_address }} kubernetes
  {% endfor %}
