---
galaxy_info:
  role_name: quorate
  namespace: quorate
  author: The quorate authors
  description: Installs, reconfigures and upgrades quorate, one host at a time
  license: Apache-2.0
  min_ansible_version: "2.14"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
