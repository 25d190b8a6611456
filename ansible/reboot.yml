# Update the packages of every host and reboot it, one host at a time. See docs/operating/reboots.md.
#   ansible-playbook reboot.yml
#     --check                         only name the outages, and the pods that would stop the playbook
#     -e delete_emptydir_data=true    also evict pods whose emptyDir or ephemeral volumes will be lost
#     -e force=true                   also evict pods that nothing will replace
#     -e update_packages=false        only reboot
#     -e drain_timeout_s=600          how long an eviction, and then its replacement, may take
#     -e reboot_timeout_s=900         how long a host, and then its member, node and pods, may take to return
# The decisions are in cli/steersman_cli/commands/admin/reboots.
#
# Every host is rebooted, even if no update needs it. apt keeps your configuration files, and holds back an update that
# would remove a package. Compose containers that are stopped, or have no other node, stay and keep their files.
# A pod with a local or replicated volume, or that fits on no other node, is down until its host is back. Replicas that
# share a ReadWriteOnce claim are down until they are ready on another node.
# Nothing replaces a pod without a controller, the pod of a Job without a retry, or one that can run only on a node that
# you have cordoned. A disruption budget that would never allow an eviction stops the playbook before it begins.
# After a failed drain, the node is uncordoned. After a failed update or reboot, it stays cordoned. The next run takes
# that host first, and then all the others, unless --limit leaves them out.
- name: Check the inventory
  hosts: "{{ query('steersman_required_hosts', 'control:nodes:monitoring:storage') }}"
  gather_facts: false
  tasks:
    - name: Check the variables
      ansible.builtin.import_role: { name: steersman, tasks_from: check }

- name: Plan the reboots
  hosts: control:nodes:monitoring:storage
  gather_facts: false
  any_errors_fatal: true
  roles: [steersman]
  vars: &settings
    reboot_step: "{{ steersman_steer }} node reboot-step"
    reboot_allowed: >-
      {{ '--delete-emptydir-data' if delete_emptydir_data | default(false) | bool else '' }}
      {{ '--force' if force | default(false) | bool else '' }}
    reboot_boot_id: /proc/sys/kernel/random/boot_id
  tasks:
    - name: Read the host's boot ID
      ansible.builtin.command: cat {{ reboot_boot_id }}
      become: true
      register: reboot_before
      changed_when: false
      check_mode: false

    - name: Check that the playbook does not run on this host
      ansible.builtin.assert:
        that: reboot_before.stdout != lookup('ansible.builtin.file', reboot_boot_id, errors='ignore')
        fail_msg: >-
          The playbook runs on {{ inventory_hostname }}, and would not survive its reboot. Run it on another machine, or
          leave this host out with --limit '!{{ inventory_hostname }}'
        quiet: true

    - name: Check the cluster, and that no pod or data would be lost # noqa: run-once[task]
      ansible.builtin.command: "{{ reboot_step }} plan {{ ansible_play_hosts | join(' ') }} {{ reboot_allowed }}"
      delegate_to: localhost
      become: false
      run_once: true
      register: reboot_plan
      changed_when: false
      check_mode: false

    - name: Announce the outages # noqa: run-once[task]
      ansible.builtin.debug:
        msg: >-
          {{ (reboot_plan.stdout | from_json).announcements
          + hosts_of_storage | map('regex_replace', '$', ': pods that use the shared storage hang while it reboots') | list
          + hosts_of_monitoring | map('regex_replace', '$', ': Prometheus is down while it reboots') | list
          + ["Requests to a host's own address fail while it reboots"] }}
      vars:
        hosts_of_storage: "{{ groups['storage'] | default([]) | intersect(ansible_play_hosts) }}"
        hosts_of_monitoring: "{{ groups['monitoring'] | default([]) | intersect(ansible_play_hosts) }}"
      run_once: true

    - name: Put the hosts in order
      ansible.builtin.add_host: { name: "{{ item }}", groups: reboot_order }
      loop: "{{ (reboot_plan.stdout | from_json).hosts }}"
      changed_when: false

    - name: Renew Grafana's key, without which apt would fail
      ansible.builtin.import_role: { name: monitoring, tasks_from: grafana-key }
      when: update_packages | default(true) | bool

    - name: Download the updates, so that no pod waits for that
      ansible.builtin.script: files/update-packages.sh download
      become: true
      when: update_packages | default(true) | bool

- name: Update and reboot the hosts, one at a time
  hosts: reboot_order
  gather_facts: false
  any_errors_fatal: true
  serial: 1
  roles: [steersman]
  vars: *settings
  tasks:
    - name: Take this host's turn
      when: not ansible_check_mode
      block:
        - name: Drain the node
          ansible.builtin.command: >-
            {{ reboot_step }} drain {{ inventory_hostname }} {{ reboot_allowed }} --timeout {{ drain_timeout_s | default(600) }}
          delegate_to: localhost
          become: false
          register: reboot_drained
          changed_when: true

        - name: Install the updates
          ansible.builtin.script: files/update-packages.sh install
          become: true
          register: reboot_updated
          when: update_packages | default(true) | bool

        - name: Check the other members, and move the load balancers' addresses
          ansible.builtin.command: "{{ reboot_step }} withdraw {{ inventory_hostname }} --timeout {{ reboot_timeout_s | default(900) }}"
          delegate_to: localhost
          become: false
          register: reboot_withdrawn
          changed_when: true

        - name: Reboot the host
          ansible.builtin.reboot:
            reboot_timeout: "{{ reboot_timeout_s | default(900) }}"
          become: true

        - name: Read the new boot ID
          ansible.builtin.command: cat {{ reboot_boot_id }}
          register: reboot_after
          changed_when: false

        - name: Wait until the member, the node and its pods are back
          ansible.builtin.command: >-
            {{ reboot_step }} finish {{ inventory_hostname }} --boot-id {{ reboot_after.stdout | quote }}
            --timeout {{ reboot_timeout_s | default(900) }}
          delegate_to: localhost
          become: false
          register: reboot_finished
          changed_when: true

        - name: Print what happened
          ansible.builtin.debug:
            msg: >-
              {{ reboot_drained.stdout_lines + reboot_updated.stdout_lines | default([])
              + reboot_withdrawn.stdout_lines + reboot_finished.stdout_lines }}
      rescue:
        - name: Stop at this host
          ansible.builtin.fail:
            msg: >-
              Stopped at {{ inventory_hostname }} with the error above, and left the remaining hosts alone. If the node was
              drained, it may still be cordoned. Fix the cause, and run the playbook again.

- name: Spread the Deployments that were moved
  hosts: reboot_order
  gather_facts: false
  any_errors_fatal: true
  roles: [steersman]
  vars: *settings
  tasks:
    - name: Move one replica at a time # noqa: run-once[task]
      ansible.builtin.command: "{{ reboot_step }} spread {{ reboot_allowed }} --timeout {{ drain_timeout_s | default(600) }}"
      delegate_to: localhost
      become: false
      run_once: true
      register: reboot_spread
      changed_when: "' evicted' in reboot_spread.stdout"
      when: not ansible_check_mode

    - name: Print what happened # noqa: run-once[task]
      ansible.builtin.debug:
        msg: "{{ reboot_spread.stdout_lines }}"
      run_once: true
      when: reboot_spread.stdout | default('') | length > 0
