# Save a snapshot of the cluster's state, with its keys, to a directory on this machine.
#   ansible-playbook backup.yml            into ~/.steersman/clusters/NAME/backups/TIME
#   ansible-playbook backup.yml -e backup=/mnt/backups/today
- name: Back up the cluster's state
  hosts: localhost
  connection: local
  gather_facts: false
  vars:
    folder: "{{ backup | default(steersman_secrets ~ '/backups/' ~ now(utc=true, fmt='%Y%m%dT%H%M%SZ')) }}"
  roles: [steersman]
  tasks:
    - name: Check the variables
      ansible.builtin.import_role: { name: steersman, tasks_from: check }

    - name: Choose the backup directory
      ansible.builtin.set_fact:
        backup_folder: "{{ folder }}"

    - name: Create the backup directory
      ansible.builtin.file:
        path: "{{ backup_folder }}"
        state: directory
        mode: "0700"

    # Secrets in the snapshot are encrypted, so a restore needs the encryption keys as well as the CA.
    - name: Save and verify the snapshot, and copy the keys
      ansible.builtin.shell: |
        set -e
        {{ steersman_steer }} --request-timeout 10m cluster snapshot save {{ backup_folder | quote }}/state.snapshot
        {{ steersman_steer }} cluster snapshot verify {{ backup_folder | quote }}/state.snapshot
        cp -a {{ steersman_secrets | quote }}/pki {{ backup_folder | quote }}/pki
      args:
        creates: "{{ backup_folder }}/pki"
      register: saved

    - name: Print the backup's location
      ansible.builtin.debug:
        msg: |-
          {{ saved.stdout }}
          To restore this backup, run: ansible-playbook restore.yml -e backup={{ backup_folder }}
