---
# The result has checksums of the secrets, and a difference has their text. Only the message of a failure is shown.
- name: Copy quorate.yaml and the secrets to {{ quorate_destination | default('/etc/quorate') }}
  ansible.builtin.copy:
    src: "{{ quorate_files }}/"
    dest: "{{ quorate_destination | default('/etc/quorate') }}/"
    owner: "{{ quorate_owner | default(quorate_user) }}"
    group: "{{ quorate_owner | default(quorate_user) }}"
    mode: "0600"
    directory_mode: "0755"
  register: quorate_files_copy
  ignore_errors: true
  no_log: true
  diff: false

- name: Stop if the files cannot be copied
  ansible.builtin.fail:
    msg: "{{ quorate_files_copy.msg }}"
  when: quorate_files_copy is failed

- name: Delete the files that the control node no longer has
  ansible.builtin.file:
    path: "{{ quorate_destination | default('/etc/quorate') }}/{{ item }}"
    state: absent
  loop: "{{ quorate_recorded_files | difference(quorate_present_files) | sort }}"
  register: quorate_files_deletion
  diff: false
