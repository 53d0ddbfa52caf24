about: >-
  The leader's Redis was restarted from its snapshot. As the primary, it would make its replicas discard the newer data, so the leader
  releases the lease.
given:
  node: pg1
  group: {engine: redis}
  service: {state: standby, position: [3, 4000], since: 4s ago}
expect:
  situation: promoting
  rules: [fence-failed-promotion]
  commands: [{FenceService: {cause: Redis restarted without data that pg2 still has, releases_lease: true}}]
then:
  - at: 0.2s
    given:
      service: {state: down, position: none, since: 0.1s ago}
      outcomes: {FenceService: {ended: 0s ago, command: {cause: Redis restarted without data that pg2 still has, releases_lease: true}}}
    expect:
      situation: crashed
      rules: [release-lease]
      commands: [{VacateLease: {record.cause: quorate killed its service because Redis restarted without data that pg2 still has}}]
