# Restore the control plane from a backup, on all members in the inventory. Nodes keep running, and their pods converge to
# the restored state. Each member's previous data is kept as control.before-TIME.
#   ansible-playbook restore.yml -e backup=FOLDER
- name: Check the inventory
  hosts: "{{ query('steersman_required_hosts', 'localhost', 'control') }}"
  gather_facts: false
  tasks:
    - name: Check the variables
      ansible.builtin.import_role: { name: steersman, tasks_from: check }

- name: Check the backup
  hosts: localhost
  connection: local
  gather_facts: false
  any_errors_fatal: true
  roles: [steersman]
  tasks:
    - name: Validate the variable backup
      ansible.builtin.assert:
        that: (backup | default('') ~ '/state.snapshot') is file
        fail_msg: >-
          Pass -e backup=DIRECTORY, a directory created by backup.yml. Not found: {{ backup | default('') }}/state.snapshot
        quiet: true

    - name: Verify the snapshot and get the new cluster's token
      ansible.builtin.command: >-
        {{ steersman_steer }} cluster snapshot restore {{ backup | quote }}/state.snapshot -o json
        --data-dir {{ steersman_data }}/control --initial-cluster {{ steersman_initial_cluster | quote }}
      register: restore_plan
      changed_when: false
      check_mode: false

    - name: Restore the backup's secrets if this machine has none
      ansible.builtin.command:
        cmd: cp -a {{ backup | quote }}/pki {{ steersman_secrets | quote }}/pki
        creates: "{{ steersman_ca }}"

    - name: Restore the encryption keys
      ansible.builtin.copy:
        src: "{{ backup }}/pki/encryption-keys.json"
        dest: "{{ steersman_secrets }}/pki/encryption-keys.json"
        mode: "0600"
        backup: true

- name: Check the members
  hosts: control
  become: true
  gather_facts: false
  any_errors_fatal: true
  roles: [steersman]
  tasks:
    - name: Run the preflight checks
      ansible.builtin.include_role: { name: common, tasks_from: look }

    - name: Check that the host was set up as a member
      ansible.builtin.assert:
        that: common_look.has_member
        fail_msg: "{{ inventory_hostname }} was never set up as a member: run site.yml first"
        quiet: true

- name: Restore the cluster's state
  hosts: control
  become: true
  gather_facts: false
  any_errors_fatal: true
  roles: [steersman]
  tasks:
    - name: Stop the member
      ansible.builtin.systemd_service: { name: steersman-control, state: stopped }

    - name: Copy the snapshot to the member
      ansible.builtin.copy:
        src: "{{ backup }}/state.snapshot"
        dest: "{{ steersman_data }}/state.snapshot"
        owner: steersman
        group: steersman
        mode: "0600"

    - name: Install the encryption keys and the member list
      steersman_files:
        files:
          - path: "{{ steersman_etc }}/pki/encryption-keys.json"
            content: "{{ keys | string }}"
            owner: steersman
            mode: "0600"
          - { path: "{{ steersman_etc }}/first-start", content: "STEERSMAN_MEMBERS=--join={{ steersman_members | join(',') }}\n" }
      vars:
        keys: "{{ lookup('ansible.builtin.file', backup ~ '/pki/encryption-keys.json', rstrip=false) | string }}"

    - name: Create a new Raft log from the snapshot, and keep the old log
      ansible.builtin.shell: |
        set -e
        cd {{ steersman_data }}
        previous=control.before-{{ now(utc=true, fmt='%Y%m%dT%H%M%SZ') }}
        [ ! -e control ] || mv control $previous
        install -d -o steersman -g steersman -m 700 control
        # A snapshot has only the names of images. Hard links keep their contents in both directories.
        [ ! -d $previous/images ] || cp --archive --link $previous/images control/images
        runuser -u steersman -- {{ steersman_home }}/current/bin/{{ (hostvars.localhost.restore_plan.stdout | from_json).run[inventory_hostname] }}
        rm state.snapshot
      changed_when: true

    - name: Start the member
      ansible.builtin.systemd_service: { name: steersman-control, state: started }

    - name: Wait until all members are healthy
      ansible.builtin.include_role: { name: control, tasks_from: well }
