# `make docs` builds the manual in build/site. The root is the repository, because pages link to the runbook and to example files.
site_name: quorate
docs_dir: .
site_dir: build/site
strict: true
use_directory_urls: false
theme: readthedocs
plugins: [search, same-dir]
validation: {omitted_files: warn, anchors: warn}
exclude_docs: |
  /build/
  *.egg-info/
  __pycache__/
  /actions/
  /checks/
not_in_nav: |
  /config/
  /grafana/
  /tests/
nav:
  - Home: README.md
  - Contents: docs/README.md
  - Introduction:
      - docs/demo.md
      - docs/tutorial.md
      - docs/full-stack.md
      - docs/concepts.md
      - docs/failover.md
      - docs/comparison.md
  - In an incident:
      - docs/troubleshooting.md
      - alerts/README.md
      - docs/recovery.md
      - docs/restore.md
      - docs/status.md
  - Installation:
      - docs/install.md
      - docs/ansible.md
      - docs/etcd.md
      - docs/compose.md
      - docs/kubernetes.md
      - docs/migration.md
      - docs/upgrade.md
  - Administration:
      - docs/configuration.md
      - docs/preconditions.md
      - docs/operations.md
      - docs/maintenance.md
      - docs/security.md
      - docs/logging.md
  - Failover groups:
      - docs/postgres.md
      - docs/redis.md
      - docs/services.md
      - docs/routing.md
      - docs/vip.md
      - docs/dns.md
      - docs/proxies.md
      - docs/applications.md
      - docs/regions.md
  - Backups and drills:
      - docs/backups.md
      - docs/drills.md
  - Deployments:
      - docs/rollouts.md
      - docs/gates.md
  - Monitoring:
      - docs/checks.md
      - docs/check-types.md
      - docs/availability.md
      - docs/plugins.md
      - docs/cloudspaces.md
      - docs/notifications.md
      - docs/remediations.md
  - Reference:
      - docs/commands.md
      - docs/api.md
      - docs/metrics.md
      - docs/limits.md
      - CHANGELOG.md
  - Design:
      - docs/safety.md
      - docs/protocol.md
      - docs/rules.md
      - docs/measurements.md
  - Development:
      - CONTRIBUTING.md
      - agent/README.md
      - SECURITY.md
