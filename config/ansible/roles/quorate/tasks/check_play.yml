---
- name: Check the playbook and the control node
  ansible.builtin.assert:
    that: item.holds
    fail_msg: "{{ item.otherwise }}"
    quiet: true
  loop:
    - name: serial
      holds: "{{ ansible_play_batch | length == ansible_play_hosts_all | length }}"
      otherwise: The role needs all hosts of the play at once. Remove `serial`, or leave out an unreachable host with --limit.
    - name: quorate_package
      holds: "{{ quorate_package is file }}"
      otherwise: "{{ quorate_package }} does not exist. Set quorate_package to the Debian package."
    - name: quorate_files
      holds: "{{ (quorate_files ~ '/quorate.yaml') is file or quorate_primary is defined }}"
      otherwise: >-
        {{ quorate_files }} has no quorate.yaml. Set quorate_files to the directory with that file and the secrets, or describe a new group
        with quorate_primary.
  loop_control: {label: "{{ item.name }}"}

- name: Read the host name
  ansible.builtin.setup:
    gather_subset: ["!all", "!min", platform]
