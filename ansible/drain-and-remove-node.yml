# Drain a host, respecting disruption budgets, and remove it from the cluster. Afterwards, delete it from the inventory.
#   ansible-playbook drain-and-remove-node.yml -e host=node-3
#     -e delete_emptydir_data=true    also pods whose emptyDir volumes will be lost
#     -e force=true                   also pods that nothing will replace
#     -e delete_volumes=true          even if the node has or may have local volumes, whose data will be lost
#     -e gone=true                    the host is dead and cannot be reached: only the cluster forgets it
#   To keep the data of its volumes, first run `steer drain HOST --ignore-daemonsets` and `steer volume move --from HOST`.

- name: Check the inventory
  hosts: "{{ query('steersman_required_hosts', 'localhost', host if host | default('') in groups['all'] else 'control:nodes') }}"
  gather_facts: false
  tasks:
    - name: Check the variables
      ansible.builtin.import_role: { name: steersman, tasks_from: check }

# An agent that is stopped or whose Node is deleted cannot answer, as when this playbook is repeated.
- name: Search the host for volumes
  hosts: "{{ host | default('none') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  roles: [steersman]
  tasks:
    # The agent's records also show volumes in other directories, and on disks that are not mounted.
    - name: List the volumes on the host's disk, and the agent's records of them
      ansible.builtin.find:
        paths:
          - "{{ steersman_data }}/volumes"
          - "{{ steersman_data }}/node/claimvolumes"
        patterns: [pvc-*, .pvc-*.failover.img, .parents]
        hidden: true
        file_type: any
      register: volumes_on_disk
      when: &keeps_volumes
        - host in groups['nodes']
        - not gone | default(false) | bool
        - not delete_volumes | default(false) | bool

- name: Drain the host
  hosts: localhost
  connection: local
  gather_facts: false
  any_errors_fatal: true
  roles: [steersman]
  tasks:
    - name: Validate the variable host
      ansible.builtin.assert:
        that: host | default('') in groups['nodes'] + groups['control']
        fail_msg: >-
          Pass -e host=NAME, where NAME is one of {{ (groups['nodes'] + groups['control']) | join(', ') }},
          not {{ host | default('none') }}
        quiet: true

    - name: Check that the node has no volumes
      ansible.builtin.command: &check_volumes
        cmd: >-
          {{ steersman_steer }} volume check-removal {{ host }} '--override-hint=-e delete_volumes=true'
          {{ '' if hostvars[host].volumes_on_disk.matched else '--host-has-no-volumes' }}
      changed_when: false
      check_mode: false
      when: *keeps_volumes

    - name: Drain the node
      ansible.builtin.command: >-
        {{ steersman_steer }} drain {{ host }} --ignore-daemonsets --timeout {{ drain_timeout_s | default(600) }}
        {{ '--delete-emptydir-data' if delete_emptydir_data | default(false) | bool }}
        {{ '--force' if force | default(false) | bool }}
      register: drained
      changed_when: drained.rc == 0
      failed_when: drained.rc != 0 and 'NotFound' not in drained.stderr
      when:
        - host in groups['nodes']
        - not gone | default(false) | bool

    - name: Check that the node got no volume before it was cordoned
      ansible.builtin.command: *check_volumes
      changed_when: false
      when: *keeps_volumes

    - name: Remove the member from the control plane
      ansible.builtin.command: "{{ steersman_steer }} cluster remove {{ host }}"
      register: removed
      changed_when: removed.rc == 0
      failed_when: removed.rc != 0 and 'NotFound' not in removed.stderr
      when: host in groups['control']

- name: Clean up the host
  hosts: "{{ host | default('none') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  roles: [steersman]
  tasks:
    - name: Stop Steersman and delete its data
      ansible.builtin.script: >-
        files/leave.sh {{ steersman_data | quote }} {{ steersman_etc | quote }} {{ steersman_home | quote }}
        {{ '' if delete_volumes | default(false) | bool else 'keep-volumes' }}
      when: not gone | default(false) | bool

- name: Remove the host from the cluster
  hosts: localhost
  connection: local
  gather_facts: false
  roles: [steersman]
  tasks:
    - name: Delete the node
      ansible.builtin.command: "{{ steersman_steer }} delete node {{ host }}"
      register: deleted
      changed_when: deleted.rc == 0
      failed_when: deleted.rc != 0 and 'NotFound' not in deleted.stderr
      when: host in groups['nodes']

    - name: Print the remaining manual step
      ansible.builtin.debug:
        msg: "{{ host }} was removed from the cluster: delete it from the inventory, or site.yml will add it again"
