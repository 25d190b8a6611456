- name: Decide who can reach Grafana
  ansible.builtin.include_tasks: exposure.yml
  when: monitoring_decided is not defined # a run that starts at a later task

- name: Check whether Grafana has run before
  ansible.builtin.stat: { path: /var/lib/grafana/grafana.db, get_checksum: false }
  register: monitoring_grafana_database

# Grafana reads this password at its first start only. It comes before the package, which may start the server.
- name: Give Grafana's administrator a generated password
  steersman_files:
    files:
      - path: /etc/default/steersman-grafana
        content: |
          GF_SECURITY_ADMIN_PASSWORD={{ password }}
          GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH=/etc/grafana/dashboards/steersman/cluster.json
          GF_ANALYTICS_REPORTING_ENABLED=false
        mode: "0600"
      - { path: /etc/systemd/system/grafana-server.service.d, directory: true }
      - path: /etc/systemd/system/grafana-server.service.d/steersman.conf
        content: |
          [Service]
          EnvironmentFile=/etc/default/steersman-grafana
  vars:
    password: "{{ lookup('ansible.builtin.password', monitoring_password_file, chars=['ascii_letters', 'digits']) }}"
  no_log: true
  when: not monitoring_grafana_database.stat.exists and not ansible_check_mode

# Grafana 13.2 replaces its Prometheus plug-in at start, and loses it if the download fails. It also downloads several apps.
- name: Set Grafana's address, and turn off its automatic plug-in downloads
  steersman_files:
    files:
      - { path: /etc/systemd/system/grafana-server.service.d, directory: true }
      - path: /etc/systemd/system/grafana-server.service.d/steersman-plugins.conf
        content: |
          [Service]
          Environment=GF_PLUGINS_PREINSTALL_AUTO_UPDATE=false
          Environment=GF_PLUGINS_PREINSTALL_DISABLED=true
          {% if monitoring_exposure.grafana_address %}
          Environment=GF_SERVER_HTTP_ADDR={{ monitoring_exposure.grafana_address }}
          {% endif %}
  register: monitoring_plugins

- name: Install Grafana
  ansible.builtin.script: "{{ role_path | quote }}/../common/files/install-packages.sh --yes --start-services grafana"
  register: monitoring_grafana_installed
  changed_when: "'Adding these packages' in monitoring_grafana_installed.stdout ~ monitoring_grafana_installed.stderr"

- name: Install the dashboards and the data source
  ansible.builtin.copy:
    src: "{{ in_checkout if in_checkout is directory else installed }}/"
    dest: "{{ item.to }}/"
    owner: root
    group: grafana
    mode: "0640"
    directory_mode: "0750"
  vars: # The build generates the dashboards, so a checkout lacks them if the tools were installed elsewhere.
    in_checkout: "{{ steersman_monitoring }}/grafana/{{ item.from }}"
    find_home: "{{ steersman_tools | quote }}/python -P -c 'import steersman_monitoring; print(*steersman_monitoring.__path__)'"
    installed: "{{ lookup('ansible.builtin.pipe', find_home) }}/grafana/{{ item.from }}"
  loop:
    - { from: dashboards, to: /etc/grafana/dashboards/steersman }
    - { from: provisioning, to: /etc/grafana/provisioning }
  register: monitoring_shown

- name: Start Grafana, or restart it after changes
  ansible.builtin.systemd_service:
    name: grafana-server
    daemon_reload: true
    enabled: true
    state: "{{ 'restarted' if monitoring_shown is changed or monitoring_plugins is changed else 'started' }}"
  when: not ansible_check_mode

- name: Wait until Grafana answers
  ansible.builtin.uri: { url: "{{ monitoring_exposure.grafana_local_url }}/api/health", use_proxy: false }
  register: monitoring_grafana_health
  until: monitoring_grafana_health.status == 200
  retries: 90
  delay: 2
  when: monitoring_password_file is file and not ansible_check_mode

# A rejected password is not tried again, because Grafana would lock the account.
- name: Check Grafana's data source
  ansible.builtin.uri:
    url: "{{ monitoring_exposure.grafana_local_url }}/api/datasources/uid/prometheus/health"
    url_username: admin
    url_password: "{{ lookup('ansible.builtin.file', monitoring_password_file) }}"
    force_basic_auth: true
    use_proxy: false
  register: monitoring_data_source
  until: monitoring_data_source.status in [200, 401, 403, 404]
  retries: 30
  delay: 2
  failed_when: false
  when: monitoring_password_file is file and not ansible_check_mode

- name: Report a broken data source
  ansible.builtin.fail:
    msg: >-
      Grafana cannot query Prometheus: {{ monitoring_data_source.json.message | default(monitoring_data_source.msg) }}.
      See `journalctl -u grafana-server`. If the Prometheus plug-in is missing, reinstall the package grafana.
  when: monitoring_data_source.status | default(200) not in [200, 401, 403]

- name: Link to Grafana from the dashboard
  ansible.builtin.command:
    cmd: "{{ monitoring_step }} link {{ steersman_secrets | quote }}/config.yaml"
    stdin: "{{ monitoring_grafana_url }}"
  changed_when: false
  delegate_to: localhost
  become: false
  when: not ansible_check_mode and monitoring_installed is defined and monitoring_plan.gateway_password | length > 0

- name: Print Grafana's address
  ansible.builtin.debug:
    msg: >-
      Grafana: {{ monitoring_grafana_url }}{{ '' if monitoring_exposure.grafana_url else ', while you run `' ~ monitoring_grafana_tunnel ~ '`' }}
      ({{ 'user admin, the initial password is in ' ~ monitoring_password_file if monitoring_password_file is file
          else 'it was installed earlier, and keeps its users and passwords' }})
      {{ '' if monitoring_data_source.status | default(0) == 200 else 'Its data source was not checked, which needs the initial password.' }}
