# Debian's Prometheus with the files of monitoring/prometheus, as `steer lab up --monitoring` has them. docs/operating/monitoring.md
# says what they do.
- name: Stop in check mode if the certificates do not exist yet
  ansible.builtin.meta: end_host
  when: ansible_check_mode and (steersman_secrets ~ '/monitoring/prometheus.crt') is not file

- name: Decide who can reach this host's servers
  ansible.builtin.include_tasks: exposure.yml
  when: monitoring_decided is not defined # the role common does it before it changes any host

- name: Check that Prometheus' client certificate is valid for three more months
  ansible.builtin.command: >-
    openssl x509 -noout -checkend {{ 90 * 86400 }} -in {{ steersman_secrets | quote }}/monitoring/prometheus.crt
  register: monitoring_held
  changed_when: false
  failed_when: false
  check_mode: false
  delegate_to: localhost
  become: false
  run_once: true

- name: Create or replace Prometheus' client certificate
  ansible.builtin.shell: |
    set -e
    mkdir -p {{ steersman_secrets | quote }}/monitoring
    cd {{ steersman_secrets | quote }}
    rm -rf new
    {{ steersman_tools | quote }}/steer-control pki user --dir new --ca-dir pki --name prometheus --group system:monitoring
    mv new/prometheus.key new/prometheus.crt monitoring/
    rmdir new
  changed_when: true
  delegate_to: localhost
  become: false
  run_once: true
  when: monitoring_held.rc != 0 or monitoring_new_certificate | bool

- name: Allow Prometheus to scrape agents and pods
  ansible.builtin.command: "{{ steersman_steer }} apply -f {{ steersman_monitoring | quote }}/prometheus/access.yaml"
  register: monitoring_allowed
  changed_when: monitoring_allowed.stdout is search(' (created|configured)')
  delegate_to: localhost
  become: false
  run_once: true
  when: not ansible_check_mode

- name: Install the Prometheus rules
  ansible.builtin.copy:
    src: "{{ steersman_monitoring }}/prometheus/rules/"
    dest: /etc/prometheus/rules/
    owner: root
    group: root
    mode: "0644"
  register: monitoring_rules

- name: Read Prometheus' version
  ansible.builtin.command: prometheus --version
  register: monitoring_version
  changed_when: false
  failed_when: monitoring_version.rc != 0 and not ansible_check_mode
  check_mode: false

- name: Compute the host's settings
  ansible.builtin.import_tasks: cluster.yml
  vars: { monitoring_applies: false }

- name: Set up the gateway
  ansible.builtin.import_tasks: gateway.yml

- name: Set up or remove Alertmanager
  ansible.builtin.include_tasks: "{{ 'alertmanager.yml' if monitoring_plan.alertmanager_config else 'no-alertmanager.yml' }}"

- name: Configure Prometheus
  steersman_files:
    files:
      - { path: /etc/prometheus/pki, directory: true, owner: prometheus, mode: "0700" }
      - { path: /etc/prometheus/pki/ca.crt, content: "{{ lookup('ansible.builtin.file', steersman_ca, rstrip=false) }}" }
      - path: /etc/prometheus/pki/prometheus.crt
        read_by: prometheus
        content: "{{ lookup('ansible.builtin.file', own ~ '.crt', rstrip=false) }}"
      - path: /etc/prometheus/pki/prometheus.key
        content: "{{ lookup('ansible.builtin.file', own ~ '.key', rstrip=false) }}"
        owner: prometheus
        mode: "0600"
      - path: /etc/prometheus/prometheus.yml
        content: "{{ monitoring_plan.prometheus_config }}"
        read_by: prometheus
      - path: /etc/prometheus/steersman-hosts
        content: "\n# BEGIN Steersman's control plane\n{{ monitoring_hosts_entries }}# END Steersman's control plane\n"
      - { path: /etc/systemd/system/prometheus.service.d, directory: true }
      - path: /etc/systemd/system/prometheus.service.d/steersman.conf
        content: "{{ lookup('ansible.builtin.template', 'prometheus.conf.j2') }}"
        read_by: prometheus
  vars:
    own: "{{ steersman_secrets }}/monitoring/prometheus"
  register: monitoring_written

# Several addresses: whichever member answers is asked.
- name: Configure the control plane's addresses on the host
  ansible.builtin.blockinfile:
    path: /etc/hosts
    marker: "# {mark} Steersman's control plane"
    block: "{{ monitoring_hosts_entries }}"

- name: Start Prometheus
  ansible.builtin.systemd_service:
    name: prometheus
    daemon_reload: true
    enabled: true
    state: "{{ 'restarted' if monitoring_written.readers or monitoring_rules is changed else 'started' }}"
  when: not ansible_check_mode

- name: Update the cluster
  ansible.builtin.import_tasks: cluster.yml
  vars: { monitoring_applies: true }

- name: Print the warnings
  ansible.builtin.debug:
    msg: "{{ monitoring_plan.warnings }}"
  when: monitoring_plan.warnings | length > 0

- name: Wait until Prometheus scrapes the control plane
  ansible.builtin.uri: { url: "http://127.0.0.1:9090/api/v1/targets?state=active", use_proxy: false }
  register: monitoring_targets
  until: monitoring_unscraped_jobs | length == 0
  retries: 45
  delay: 2
  failed_when: false
  when: not ansible_check_mode

- name: Report that Prometheus cannot scrape the control plane
  ansible.builtin.fail:
    msg: >-
      Prometheus has no working target in these jobs: {{ monitoring_unscraped_jobs | join(', ') }}.
      {{ monitoring_active_targets | map(attribute='lastError') | select | first | default('') }}
      See `journalctl -u prometheus` on {{ inventory_hostname }}, which must reach the members' port 6443.
  when: not ansible_check_mode and monitoring_unscraped_jobs | length > 0

- name: Check whether a Grafana package is available
  ansible.builtin.command: apt-cache show --no-all-versions grafana
  register: monitoring_grafana
  changed_when: false
  failed_when: false
  check_mode: false

- name: Renew Grafana's key
  ansible.builtin.import_tasks: grafana-key.yml

- name: Add Grafana's package repository
  ansible.builtin.include_tasks: grafana-repository.yml
  when: monitoring_grafana.rc != 0 and monitoring_grafana_repository is truthy and not ansible_check_mode

- name: Set up Grafana
  ansible.builtin.include_tasks: grafana.yml
  when: monitoring_grafana.rc == 0 or monitoring_repository_added | default(false)

- name: Wait for the standby, and check the autoscaler's connection
  ansible.builtin.command: "{{ monitoring_step }} verify {{ steersman_secrets | quote }}/config.yaml"
  register: monitoring_verified
  changed_when: false
  delegate_to: localhost
  become: false
  when: not ansible_check_mode and monitoring_installed is defined and monitoring_plan.gateway_password | length > 0

- name: Print the autoscaler's connection and the receivers
  ansible.builtin.debug:
    msg: "{{ monitoring_verified.stdout }}"
  when: monitoring_verified is not skipped

- name: Report that Grafana is not available
  ansible.builtin.fail:
    msg: >-
      Prometheus runs on {{ inventory_hostname }}, but Grafana is missing: the host's package sources do not have it, and
      {{ monitoring_grafana_repository }} could not be used ({{ monitoring_repository_problem }}). Set
      monitoring_grafana_repository to a repository that the host can reach, or to "" to do without Grafana, and run this again.
  when: monitoring_repository_problem is defined
