# Merge this into your Alertmanager configuration, so that one outage sends one notification. Add your own receivers.
route:
  receiver: by-day
  group_by: [group]                 # one notification for all alerts of a failover group
  group_wait: 10s
  routes:
    - {matchers: [severity = critical], receiver: on-call, repeat_interval: 1h}
receivers:
  - name: on-call
  - name: by-day
inhibit_rules:
  - source_matchers: [alertname = QuorateNoWrites]       # a write outage inhibits the group's other alerts
    target_matchers: [alertname =~ "Quorate.+", alertname != QuorateNoWrites]
    equal: [group]
  - source_matchers: [alertname = QuorateAllCloudspacesDown]
    target_matchers: [alertname =~ "QuorateCloudspace.+|QuorateGateClosed"]
