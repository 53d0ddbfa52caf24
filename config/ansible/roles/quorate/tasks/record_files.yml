---
- name: Create the directory of the role's records
  ansible.builtin.file:
    path: "{{ quorate_cache }}"
    state: directory
    mode: "0755"
  changed_when: false

- name: Record the names of the files
  ansible.builtin.copy:
    content: "{{ quorate_names | to_json }}\n"
    dest: "{{ quorate_record }}"
    mode: "0600"
  changed_when: false
  diff: false
