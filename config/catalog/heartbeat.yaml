# yaml-language-server: $schema=../schema.json
# Example checks for cron jobs, which call the agent when they have run. docs/check-types.md has the command.
checks:
  mail-queue:
    type: heartbeat
    period: 10m
    token_file: /etc/quorate/mail-queue.token
  nightly-export:
    type: heartbeat
    schedule: "30 2 * * *"
    timezone: Europe/Berlin
    grace: 1h                          # the export takes up to 40 minutes
    token_file: /etc/quorate/nightly-export.token
    every: 1m
    fall: 1
