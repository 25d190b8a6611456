# For one member at a time. A working member restarts only while all others are healthy, and hands over leadership first.
- name: Join or restart the member if necessary, and wait until it is ready
  steersman_step:
    step: apply_member
    host: "{{ steersman_host }}"
    settings:
      release: "{{ common_release.id | default('') }}"
      timeout_s: "{{ control_ready_s }}"
      new_key: "{{ control_new_key | default(false) }}"

- name: Record that pod traffic between public addresses may be sent in clear text
  ansible.builtin.command: "{{ steersman_steer }} patch namespace kube-system --type merge --patch {{ choice | to_json | quote }}"
  vars:
    choice: { metadata: { annotations: { steersman.io/allow-clear-text: "true" } } }
  register: control_clear_text
  changed_when: "'no change' not in control_clear_text.stdout"
  delegate_to: localhost
  become: false
  when: control_flags | join(' ') is search('--no-encrypt-pod-traffic')
