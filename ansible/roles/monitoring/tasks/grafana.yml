- name: Install Grafana
  ansible.builtin.script: "{{ role_path }}/../common/files/install-packages.sh --start-services grafana"
  register: monitoring_grafana_installed
  changed_when: "'Adding these packages' in monitoring_grafana_installed.stdout ~ monitoring_grafana_installed.stderr"

- name: Install the dashboards and the data source
  ansible.builtin.copy:
    src: "{{ steersman_monitoring }}/grafana/{{ item.from }}/"
    dest: "{{ item.to }}/"
    owner: root
    group: grafana
    mode: "0640"
    directory_mode: "0750"
  loop:
    - { from: dashboards, to: /etc/grafana/dashboards/steersman }
    - { from: provisioning, to: /etc/grafana/provisioning }
  register: monitoring_shown

- name: Start Grafana, or restart it after changes
  ansible.builtin.systemd_service:
    name: grafana-server
    enabled: true
    state: "{{ 'restarted' if monitoring_shown is changed else 'started' }}"
  when: not ansible_check_mode
