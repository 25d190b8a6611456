# Before any host's version changes, the cluster gets the checks of `steer cluster upgrade`, or those of its rollback.
# Control hosts that are all new have no cluster to check: they are about to create one, or to be restored.
- name: Note the hosts' versions
  ansible.builtin.set_fact:
    common_versions: "{{ dict(ansible_play_hosts | zip(versions)) }}"
    common_changes_version: "{{ versions | select | reject('eq', common_archive[0]) | list | length > 0 and not are_new | bool }}"
  vars:
    versions: "{{ ansible_play_hosts | map('extract', hostvars, ['common_look', 'version']) | list }}"
    are_new: >-
      {{ groups['control'] | difference(ansible_play_hosts) | length == 0
      and groups['control'] | map('extract', hostvars, ['common_look', 'version']) | select | list | length == 0 }}
  run_once: true

- name: Check the change
  when: common_changes_version | bool
  block:
    - name: Examine the host
      ansible.builtin.command:
        cmd: sh
        stdin: "{{ lookup('ansible.builtin.file', role_path ~ '/../../../installer/steersman_installer/files/upgrade-facts.sh') }}"
      register: common_examined
      changed_when: false
      check_mode: false

    - name: Add the flags that the inventory will set
      ansible.builtin.set_fact:
        common_upgrade_facts: |
          {{ common_examined.stdout }}
          {% if 'control' in group_names %}
          control_flags=--load-balancer-addresses={{ steersman_load_balancer_addresses | replace(' ', '') }}
          control_flags={{ control_flags | default([]) | join(' ') }}
          {% endif %}
          {% if 'nodes' in group_names %}
          node_flags={{ steersman_node_flags | join(' ') }}
          {% endif %}

    - name: Check that the versions may run together, and that no application would break
      ansible.builtin.command:
        cmd: >-
          {{ steersman_steer }} cluster upgrade --for-playbook {{ '--dry-run' if ansible_check_mode else '' }}
          --ignore-check={{ [ignore_checks | default([])] | flatten | join(',') | quote }}
        stdin: "{{ {'target': common_archive[0], 'installed': common_versions, 'facts': facts} | to_json }}"
      vars:
        facts: "{{ dict(ansible_play_hosts | zip(ansible_play_hosts | map('extract', hostvars, 'common_upgrade_facts'))) }}"
      register: common_report
      changed_when: false
      check_mode: false
      delegate_to: localhost
      become: false
      run_once: true

    - name: Print the warnings
      ansible.builtin.debug:
        msg: "{{ common_report.stderr_lines }}"
      when: common_report.stderr_lines | length > 0
      run_once: true
