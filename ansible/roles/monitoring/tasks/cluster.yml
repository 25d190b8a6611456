# monitoring/steersman_monitoring/steps.py decides, with the code of `steer monitoring install`. Its request and its answer contain credentials.
# The role applies it last, so that the cluster gets only settings that the host has accepted.
- name: "{{ 'Connect the autoscaler, and store the receivers' if monitoring_applies else 'Read the receivers' }}"
  ansible.builtin.command:
    cmd: "{{ monitoring_step }} install {{ steersman_secrets | quote }}/config.yaml"
    stdin: "{{ request | to_json }}"
  vars:
    configuration: "{{ lookup('ansible.builtin.template', steersman_monitoring ~ '/prometheus/prometheus.yml.j2') }}"
    before_version_3: "{{ monitoring_version.stdout | default('') is not search('version v?([3-9]|[1-9][0-9])[.]') }}"
    request:
      name: "{{ inventory_hostname }}"
      address: "{{ steersman_address }}"
      notify: "{{ monitoring_notify }}"
      alertmanager_config: "{{ monitoring_alertmanager_config }}"
      heartbeat_url: "{{ monitoring_heartbeat_url }}"
      prometheus_config: "{{ configuration if before_version_3 else configuration | replace('# Prometheus 3: ', '') }}"
      alertmanager_version: "{{ monitoring_alertmanager_version.stdout | default('') }}"
      password: "{{ monitoring_plan.gateway_password if monitoring_installed is defined else '' }}"
      check: "{{ ansible_check_mode or not monitoring_applies }}"
  register: monitoring_installed
  changed_when: monitoring_applies and monitoring_installed.rc == 0 and (monitoring_installed.stdout | from_json).changed
  failed_when: false
  check_mode: false
  delegate_to: localhost
  become: false
  no_log: true

- name: Report why the cluster's monitoring could not be set up
  ansible.builtin.fail:
    msg: "{{ monitoring_installed.stderr | default(monitoring_installed.msg, true) }}"
  when: monitoring_installed.rc != 0
