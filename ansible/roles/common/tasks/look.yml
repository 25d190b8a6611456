# Everything that would go wrong later is reported now, with the host's name and the remedy, while nothing is changed yet.
- name: Read the version of the release
  ansible.builtin.set_fact:
    common_release: "{{ lookup('ansible.builtin.pipe',
      'tar -xzO --occurrence=1 -f ' ~ (steersman_release | quote) ~ ' ./VERSION').split('\n') }}"
  run_once: true

- name: Check the inventory
  ansible.builtin.assert:
    that: common_problems | length == 0
    fail_msg: "{{ inventory_hostname }}: {{ common_problems | join('; ') }}"
    quiet: true
  vars:
    controls: "{{ groups['control'] | default([]) | length }}"
    addresses: >-
      {{ groups['all'] | map('extract', hostvars) | selectattr('steersman_address', 'defined')
      | map(attribute='steersman_address') | list }}
    common_problems: "{{ lookup('ansible.builtin.template', 'inventory-problems.j2') | split('\n') | select | list }}"

# One bare run of Python instead of facts and a module for each question, because slow machines need seconds for each.
- name: Gather facts about the host
  ansible.builtin.raw: >-
    /usr/bin/python3 -I -S -c {{ lookup('ansible.builtin.file', role_path ~ '/files/look.py') | quote }}
    {{ steersman_address | quote }} {{ now(utc=true).timestamp() }}
    {{ steersman_etc | quote }} {{ steersman_data | quote }} {{ steersman_home | quote }}
    {{ [steersman_rest_port, steersman_grpc_port, steersman_raft_port] | join(',') }} {{ common_packages | join(',') }}
    {{ common_services | join(',') }} {{ common_readers | to_json | quote }}
  register: common_looked
  changed_when: false
  check_mode: false

- name: Check the host
  ansible.builtin.assert:
    that: common_problems | length == 0
    fail_msg: "{{ inventory_hostname }}: {{ common_problems | join('; ') }}"
    quiet: true
  vars:
    common_look: "{{ common_looked.stdout | from_json }}"
    common_problems: "{{ lookup('ansible.builtin.template', 'host-problems.j2') | split('\n') | select | list }}"

- name: Save the gathered facts
  ansible.builtin.set_fact:
    common_look: "{{ common_looked.stdout | from_json }}"
