- name: Check whether Alertmanager was set up
  ansible.builtin.stat: { path: /etc/systemd/system/steersman-alertmanager.service, get_checksum: false }
  register: monitoring_alertmanager_unit

- name: Stop Alertmanager, because there is no receiver
  ansible.builtin.systemd_service: { name: steersman-alertmanager, enabled: false, state: stopped }
  when: monitoring_alertmanager_unit.stat.exists

- name: Delete Alertmanager's unit and credentials
  steersman_files:
    files:
      - { path: /etc/prometheus/steersman/alertmanager.yml, absent: true }
      - { path: /etc/systemd/system/steersman-alertmanager.service, absent: true }
  when: monitoring_alertmanager_unit.stat.exists
