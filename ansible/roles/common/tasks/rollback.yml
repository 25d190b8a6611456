# An older archive is a rollback, which gets the checks of `steer cluster upgrade --rollback`.
- name: Check that the cluster needs nothing that an older release lacks
  ansible.builtin.command:
    cmd: >-
      {{ steersman_steer }} cluster upgrade --for-playbook --rollback
      --ignore-check={{ [ignore_checks | default([])] | flatten | join(',') | quote }}
    stdin: "{{ {'installed': installed, 'target': common_archive[0]} | to_json }}"
  vars:
    installed: "{{ ansible_play_hosts | map('extract', hostvars, ['common_look', 'version']) | select | list }}"
  when: installed | reject('eq', common_archive[0]) | list | length > 0
  register: common_rollback
  changed_when: false
  check_mode: false
  delegate_to: localhost
  become: false
  run_once: true

- name: Print the warnings about the rollback
  ansible.builtin.debug:
    msg: "{{ common_rollback.stderr_lines }}"
  when: common_rollback.stderr_lines | default([]) | length > 0
  run_once: true
