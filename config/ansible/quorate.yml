---
# Installs, reconfigures or upgrades quorate: ansible-playbook -i inventory.ini quorate.yml
# docs/ansible.md explains the role. Do not set `serial`, because the role chooses the order of the hosts.
- name: Install quorate
  hosts: quorate
  become: true
  gather_facts: false
  roles:
    - quorate
