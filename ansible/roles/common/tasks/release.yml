# Unpacked beside the one in use; `current` points to it only when the roles control and node come to their restart. Ansible's own
# `unarchive` reads the whole archive three times and touches every file once more, which takes minutes on an emulated machine.
- name: Copy the release to the host
  ansible.builtin.copy:
    src: "{{ steersman_release }}"
    dest: "{{ common_target }}.tar.gz"
    owner: root
    group: root
    mode: "0644"
  when: common_release[2] not in common_look.releases and not ansible_check_mode

- name: Unpack the release and remove unused releases
  ansible.builtin.shell: # noqa: command-instead-of-module - see above
    cmd: |
      set -e
      rm -rf {{ common_target }}.part
      mkdir {{ common_target }}.part
      tar -xzf {{ common_target }}.tar.gz --no-same-owner -C {{ common_target }}.part
      mv {{ common_target }}.part {{ common_target }}
      rm {{ common_target }}.tar.gz
      used=$(basename "$(readlink {{ steersman_home }}/current || true)")
      find {{ steersman_home }}/releases -mindepth 1 -maxdepth 1 ! -name {{ common_release[2] }} ! -name "${used:-none}" -exec rm -rf {} +
    creates: "{{ common_target }}/VERSION"
  when: common_release[2] not in common_look.releases
