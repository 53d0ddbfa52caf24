---
- name: Create the directory for quorate.yaml and the secrets
  ansible.builtin.file:
    path: "{{ quorate_files }}"
    state: directory
    mode: "0700"
  delegate_to: localhost
  become: false

- name: List the files
  ansible.builtin.find:
    paths: /etc/quorate
    recurse: true
    hidden: true
    excludes: ["quorate.yaml*"]
  register: quorate_created

- name: Fetch them, and quorate.yaml last
  ansible.builtin.fetch:
    src: "{{ item }}"
    dest: "{{ quorate_files }}/{{ item | relpath('/etc/quorate') }}"
    flat: true
  loop: "{{ quorate_created.files | map(attribute='path') | list + ['/etc/quorate/quorate.yaml'] }}"
  no_log: true  # the result has checksums of the secrets

- name: Keep them private, also if they are copied elsewhere
  ansible.builtin.file:
    path: "{{ quorate_files }}"
    recurse: true
    mode: go=
  delegate_to: localhost
  become: false
