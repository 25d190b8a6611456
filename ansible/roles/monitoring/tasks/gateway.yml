- name: Configure the gateway, through which pods and members query Prometheus with a password
  steersman_files:
    files:
      - { path: /etc/prometheus/steersman, directory: true }
      - path: /etc/prometheus/steersman/gateway-password
        content: "{{ monitoring_plan.gateway_password }}"
        owner: prometheus
        mode: "0600"
      - path: /etc/prometheus/steersman/gateway.py
        content: "{{ lookup('ansible.builtin.file', steersman_monitoring ~ '/gateway.py', rstrip=false) }}"
      - path: /etc/systemd/system/steersman-prometheus-gateway.service
        content: "{{ lookup('ansible.builtin.template', 'service.j2') }}"
  vars:
    unit_description: Steersman's gateway to Prometheus
    unit_command: >-
      /usr/bin/python3 -I /etc/prometheus/steersman/gateway.py /etc/prometheus/steersman/gateway-password
      {{ monitoring_exposure.gateway_clients | join(' ') }}
  register: monitoring_gateway
  when: monitoring_plan.gateway_password | length > 0
  no_log: true

- name: Start the gateway
  ansible.builtin.systemd_service:
    name: steersman-prometheus-gateway
    daemon_reload: "{{ monitoring_gateway is changed }}"
    enabled: true
    state: "{{ 'restarted' if monitoring_gateway is changed else 'started' }}"
  when: monitoring_plan.gateway_password | length > 0 and not ansible_check_mode
