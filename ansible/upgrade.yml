# Bring the cluster to another release (scripts/build-release): first the members of the control plane, then the nodes, one at
# a time. The next one's turn comes when all are well again; the first that is not stops the upgrade. Containers go on: agents
# adopt them.
- name: Check the inventory
  hosts: "{{ query('steersman_required_hosts', 'control:nodes:monitoring:storage') }}"
  gather_facts: false
  tasks:
    - name: Check the variables
      ansible.builtin.import_role: { name: steersman, tasks_from: check }

- name: Check that the cluster can tolerate a member's restart
  hosts: localhost
  connection: local
  gather_facts: false
  any_errors_fatal: true
  roles: [steersman]
  tasks:
    - name: Get the members' status
      ansible.builtin.command: "{{ steersman_steer }} cluster members -o json"
      register: upgrade_members
      changed_when: false
      check_mode: false

    - name: Check that every member is healthy
      ansible.builtin.assert:
        that: ill | length == 0
        fail_msg: "Not upgraded, because {{ ill | join(' and ') }} cannot be reached: see steer cluster members"
        quiet: true
      vars:
        ill: "{{ (upgrade_members.stdout | from_json).members | rejectattr('reachable') | map(attribute='name') | list }}"

    - name: Check that every node is Ready
      ansible.builtin.command: >-
        {{ steersman_steer }} wait node {{ groups['nodes'] | join(' ') }} --for=condition=Ready --timeout=10s
      changed_when: false
      check_mode: false
      when: groups['nodes'] | default([]) | length > 0

- name: Check what the change of version would affect, and make it
  ansible.builtin.import_playbook: site.yml
