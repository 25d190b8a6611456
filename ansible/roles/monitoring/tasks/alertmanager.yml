# Debian's program runs in a unit of its own. The package's unit, configuration and ports stay free for a user's Alertmanager.
- name: Install Alertmanager
  ansible.builtin.script: "{{ role_path | quote }}/../common/files/install-packages.sh --yes prometheus-alertmanager"
  args: { creates: /usr/bin/prometheus-alertmanager }

- name: Read Alertmanager's version
  ansible.builtin.command: prometheus-alertmanager --version
  register: monitoring_alertmanager_version
  changed_when: false
  failed_when: monitoring_alertmanager_version.rc != 0 and not ansible_check_mode
  check_mode: false

- name: Compute the host's settings for that version
  ansible.builtin.include_tasks: cluster.yml
  vars: { monitoring_applies: false }

- name: Check Alertmanager's configuration
  ansible.builtin.command:
    cmd: amtool check-config
    stdin: "{{ monitoring_plan.alertmanager_config }}"
  register: monitoring_checked
  changed_when: false
  failed_when: false
  when: not ansible_check_mode
  no_log: true

# amtool's error can quote a credential.
- name: Report that Alertmanager rejects its configuration
  ansible.builtin.fail:
    msg: >-
      Debian's Alertmanager on {{ inventory_hostname }} rejects the configuration, so the receivers are unchanged. To see why, run
      `amtool check-config FILE` there, with the file of monitoring_alertmanager_config.
  when: monitoring_checked.rc | default(0) != 0

- name: Configure Alertmanager
  steersman_files:
    files:
      - path: /etc/prometheus/steersman/alertmanager.yml
        content: "{{ monitoring_plan.alertmanager_config }}"
        owner: prometheus
        mode: "0600"
      - path: /etc/systemd/system/steersman-alertmanager.service
        content: "{{ lookup('ansible.builtin.template', 'service.j2') }}"
  vars:
    unit_description: Steersman's Alertmanager
    # monitoring/steersman_monitoring/alertmanager/configuration.py says why it restarts with Prometheus, and without its notification log.
    unit_part_of: prometheus.service
    unit_preparation: /bin/rm -f %S/%N/nflog
    unit_command: >-
      /usr/bin/prometheus-alertmanager --config.file=/etc/prometheus/steersman/alertmanager.yml --storage.path=%S/%N
      {{ monitoring_plan.alertmanager_flags | join(' ') }}
  register: monitoring_alertmanager
  no_log: true

- name: Start Alertmanager
  ansible.builtin.systemd_service:
    name: steersman-alertmanager
    daemon_reload: "{{ monitoring_alertmanager is changed }}"
    enabled: true
    state: "{{ 'restarted' if monitoring_alertmanager is changed else 'started' }}"
  when: not ansible_check_mode

- name: Wait until Alertmanager answers
  ansible.builtin.uri: { url: "http://{{ monitoring_plan.alertmanager_address }}/-/ready", use_proxy: false }
  register: monitoring_alertmanager_ready
  until: monitoring_alertmanager_ready.status == 200
  retries: 30
  delay: 1
  when: not ansible_check_mode

# A run that was interrupted before the restart has left a configuration that Alertmanager has not read.
- name: Reload Alertmanager's configuration
  ansible.builtin.uri:
    url: "http://{{ monitoring_plan.alertmanager_address }}/-/reload"
    method: POST
    use_proxy: false
  when: not ansible_check_mode and monitoring_alertmanager is not changed
