---
- name: Upgrade {{ quorate_turn }}
  when: inventory_hostname == quorate_turn
  block:
    - name: Install the package
      ansible.builtin.import_tasks: install_package.yml

    - name: Compare the groups
      ansible.builtin.import_tasks: compare_groups.yml
