about: Every candidate is in another site. Redis is restarted first, and yields only if it has come back with less data.
given:
  node: pg1
  group: {engine: redis, sites: {of: {pg2: west}}}
  service: {state: down, position: none, since: 0s ago}
  outcomes: {FenceService: {ended: 0s ago}}
expect: {situation: crashed, commands: [StartService]}
then:
  - at: 0.5s
    given: {service: {state: standby, position: [0, 0], upstream: none, since: 0s ago}}
    expect: {commands: [FenceService]}
