# What a member needs, and the start of those that found a cluster. What joins one or has to be restarted waits for its turn
# (turn.yml).
- name: Stop in check mode if the certificates do not exist yet
  ansible.builtin.meta: end_host
  when: ansible_check_mode and (control_secrets ~ '/member.crt') is not file

- name: Create the member's certificate on this machine
  ansible.builtin.command:
    cmd: >-
      {{ steersman_tools }}/steer-control pki member --dir {{ control_secrets | quote }}
      --ca-dir {{ steersman_secrets | quote }}/pki --name {{ inventory_hostname }} --address {{ steersman_address }}
    creates: "{{ control_secrets }}/member.crt"
  delegate_to: localhost
  become: false

- name: Create the member's system user
  ansible.builtin.user:
    name: steersman
    system: true
    home: "{{ steersman_data }}"
    create_home: false
    shell: /usr/sbin/nologin
  when: not common_look.has_user

- name: Install the member's directories and certificates
  steersman_files:
    owner: steersman
    mode: "0600"
    files:
      - { path: "{{ steersman_data }}/control", directory: true, mode: "0700" }
      - { path: "{{ steersman_etc }}/pki", directory: true, mode: "0700" }
      # These three change at the steps of `steer-control pki rotate-ca`.
      - "{{ {'path': steersman_etc ~ '/pki/ca-rotation.key'} | combine(rotation) }}"
      - path: "{{ steersman_etc }}/pki/ca.crt"
        content: "{{ lookup('ansible.builtin.file', ca ~ '/ca.crt', rstrip=false) }}"
        read_by: steersman-control
      - path: "{{ steersman_etc }}/pki/ca.key"
        content: "{{ lookup('ansible.builtin.file', ca ~ '/ca.key', rstrip=false) }}"
        read_by: steersman-control
      # "string": otherwise Ansible would take it for a mapping.
      - path: "{{ steersman_etc }}/pki/encryption-keys.json"
        content: "{{ lookup('ansible.builtin.file', ca ~ '/encryption-keys.json', rstrip=false) | string }}"
      # A member renews its certificate by itself: what it has is newer than what was made here.
      - path: "{{ steersman_etc }}/pki/member.crt"
        content: "{{ lookup('ansible.builtin.file', own ~ '.crt', rstrip=false) }}"
        once: true
      - path: "{{ steersman_etc }}/pki/member.key"
        content: "{{ lookup('ansible.builtin.file', own ~ '.key', rstrip=false) }}"
        once: true
      - path: "{{ steersman_etc }}/first-start"
        content: "{{ lookup('ansible.builtin.template', 'first-start.j2') }}"
        once: true
      - path: "{{ steersman_etc }}/autoscaler.yaml" # what the autoscaler may ask of Prometheus
        content: >-
          {{ lookup('ansible.builtin.file', steersman_monitoring ~ '/prometheus/autoscaler.yaml')
          | replace('//monitoring:', '//' ~ watcher ~ ':') }}
        read_by: steersman-control
      - path: /etc/systemd/system/steersman-control.service
        content: "{{ lookup('ansible.builtin.template', 'steersman-control.service.j2') }}"
        read_by: steersman-control
        owner: root
        mode: "0644"
      - path: "{{ steersman_home }}/current"
        link: "{{ steersman_home }}/releases/{{ common_release[2] }}"
        read_by: steersman-control
  vars:
    ca: "{{ steersman_secrets }}/pki"
    rotation: >-
      {{ {'content': lookup('ansible.builtin.file', ca ~ '/ca-rotation.key', rstrip=false)}
      if (ca ~ '/ca-rotation.key') is file else {'absent': true} }}
    own: "{{ control_secrets }}/member"
    watcher: "{{ hostvars[(groups['monitoring'] | default([]) + [inventory_hostname])[0]].steersman_address }}"
  register: control_written

- name: Decide whether the member must join or restart
  ansible.builtin.set_fact:
    control_joins: "{{ not control_founding and not common_look.has_log }}"
    control_restarts: >-
      {{ common_look.has_log and ('steersman-control' in common_look.stale or 'steersman-control' in control_written.readers) }}

- name: Start the member
  ansible.builtin.systemd_service:
    name: steersman-control
    daemon_reload: true
    enabled: true
    state: started
  when:
    - not control_joins
    - not (ansible_check_mode and control_written is changed)

- name: Wait until all members are healthy
  ansible.builtin.include_tasks: well.yml
