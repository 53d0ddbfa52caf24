about: All Redis servers of a group that Sentinel manages are killed. One critical alert fires.
engine: sentinel
steps:
  - {at: 1s, fault: kill_service, host: [h1, h2, h3]}
until: alert
expect: {critical_alerts: [QuorateNoWrites]}
