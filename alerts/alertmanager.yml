# Merge this into your Alertmanager configuration, so that one outage sends one notification. Add your own settings to the receivers.
route:
  receiver: by-day
  group_by: [group, subject, check, resource]  # one notification for each failover group, and for each check or resource, whichever nodes report it
  group_wait: 10s
  routes:
    - {matchers: [severity = critical], receiver: on-call, repeat_interval: 1h}
    - {matchers: [severity = info], receiver: for-information, group_wait: 1m, repeat_interval: 1d}
receivers:
  - name: on-call                     # critical: a pager
  - name: by-day                      # warning: a ticket or an email
  - name: for-information             # info: a chat channel, or nothing
inhibit_rules:
  - source_matchers: [alertname = QuorateNoWrites]       # a write outage inhibits the group's other alerts
    target_matchers: [alertname =~ "Quorate.+", alertname !~ "QuorateNoWrites|QuorateSiteLost"]
    equal: [group]
  - source_matchers: [alertname = QuorateSiteLost]       # so does a lost site, whose alert names the command to run
    target_matchers: [alertname =~ "Quorate.+", alertname != QuorateSiteLost]
    equal: [group]
  - source_matchers: [alertname = QuorateGroupSilent]    # the loss of all agents pages once
    target_matchers: [alertname = QuorateNoAgents]
  - source_matchers: [alertname = QuorateNoAgents]
    target_matchers: [alertname = QuorateChecksNotRun]
  - source_matchers: [alertname = QuorateAllCloudspacesDown]
    target_matchers: [alertname =~ "QuorateCloudspace.+|QuorateGateClosed"]
  - source_matchers: [alertname = QuorateAllCloudspacesDown]
    target_matchers: [alertname =~ "QuorateCheck.+", kind = cloudspace]
  - source_matchers: [alertname = QuorateCheckUnknown]   # it reports the same problem earlier, and names the cause
    target_matchers: [alertname = QuorateCloudspaceUnknown]
    equal: [check]
  - source_matchers: [alertname =~ "QuorateCheck(Unhealthy|Degraded|Unknown|Unstable)"]
    target_matchers: [alertname =~ "QuorateCheck(Flaps|Slower)"]
    equal: [instance, check]
  - source_matchers: [alertname = QuorateRunsOut, within = 3h]   # only the most urgent forecast for a resource is sent
    target_matchers: [alertname = QuorateRunsOut, within =~ "18h|2d"]
    equal: [instance, check, resource]
  - source_matchers: [alertname = QuorateRunsOut, within = 18h]
    target_matchers: [alertname = QuorateRunsOut, within = 2d]
    equal: [instance, check, resource]
