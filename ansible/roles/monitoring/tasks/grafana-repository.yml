# Distributions do not package Grafana. If Grafana's repository is unusable, it is removed again, so that apt works.
- name: Try Grafana's package repository
  block:
    - name: Download the repository's key
      ansible.builtin.script: grafana-key.sh {{ monitoring_grafana_repository | quote }}

    - name: Add the repository to the package sources
      ansible.builtin.copy:
        content: "deb [signed-by=/etc/apt/keyrings/steersman-grafana.asc] {{ monitoring_grafana_repository }} stable main\n"
        dest: /etc/apt/sources.list.d/steersman-grafana.list
        mode: "0644"

    - name: Read the repository's package list # noqa: command-instead-of-module - the module needs python3-apt
      ansible.builtin.shell: |
        apt-get -qq update
        apt-cache show --no-all-versions grafana
      changed_when: false

    - name: Note that Grafana is available
      ansible.builtin.set_fact: { monitoring_repository_added: true }
  rescue:
    - name: Note why the repository cannot be used
      ansible.builtin.set_fact:
        monitoring_repository_problem: >-
          {{ ansible_failed_result.stdout | default('') ~ ansible_failed_result.stderr | default(ansible_failed_result.msg, true) }}

    - name: Remove the repository again
      ansible.builtin.file: { path: "{{ item }}", state: absent }
      loop: [/etc/apt/sources.list.d/steersman-grafana.list, /etc/apt/keyrings/steersman-grafana.asc]
