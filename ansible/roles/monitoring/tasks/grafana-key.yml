# If the repository does not answer, the old key stays. apt names the problem when it needs the repository.
- name: Renew the key of Grafana's package repository, if the host has it
  ansible.builtin.script: grafana-key.sh
  become: true
  register: monitoring_key
  changed_when: "'changed' in monitoring_key.stdout_lines | default([])"
  failed_when: false
