# A release is for one Python version and architecture. For other hosts it is converted here, before any host is changed.
- name: Read the version of the release
  ansible.builtin.set_fact:
    common_archive: >-
      {{ lookup('ansible.builtin.pipe', [ansible_playbook_python, '-c', read, steersman_release] | map('quote') | join(' '))
      | split }}
  vars:
    read: >-
      import os, sys, tarfile;
      os.path.exists(sys.argv[1]) or sys.exit(sys.argv[1] + " does not exist: run scripts/build-release");
      tar = tarfile.open(sys.argv[1]);
      print(tar.extractfile(next(entry for entry in tar if entry.name == "./VERSION")).read().decode())
  run_once: true

- name: Check that the host has a supported Python, or can get one
  ansible.builtin.assert:
    that: common_look.pythons | length > 0 or common_look.uses_dnf
    fail_msg: "{{ inventory_hostname }}: it has no Python 3.11 to 3.15 in /usr/bin: install one, or upgrade the system"
    quiet: true

- name: Choose the host's Python
  ansible.builtin.set_fact:
    common_python: >-
      {{ common_archive[1] if common_archive[1][6:] in common_look.pythons else 'python' ~ (common_look.pythons + ['3.12'])[0] }}

- name: Convert the release for the host's Python and architecture
  ansible.builtin.command:
    argv:
      - "{{ steersman_tools }}/python"
      - -P
      - -m
      - steersman_installer.packing
      - "{{ steersman_release }}"
      - --convert
      - --python={{ common_python[6:] }}
      - --arch={{ common_look.architecture }}
  register: common_converted
  changed_when: false # the result is a cache
  check_mode: false
  delegate_to: localhost
  become: false
  throttle: 1 # hosts of one kind share the result
  when: "[common_python, common_look.architecture] != common_archive[1:3]"

- name: Choose the host's release
  ansible.builtin.set_fact:
    common_release: # a mapping, so that an ID of digits stays a string
      id: "{{ common_converted.stdout_lines[0] if common_converted is not skipped else common_archive[3] }}"
      archive: "{{ common_converted.stdout_lines[1] if common_converted is not skipped else steersman_release }}"
