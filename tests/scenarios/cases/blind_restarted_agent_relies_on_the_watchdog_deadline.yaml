about: >-
  An agent that restarted while the coordinator is unreachable has read no lease yet. Its primary may run until the deadline that the
  watchdog holds.
given:
  node: pg1
  last_read_at: never
  lease: {key: absent}
  held_lease: none
  service: {state: primary}
  fences: {armed: {epoch: 7, deadline: in 0.7s}}
expect: {situation: blind, rules: [], commands: [], wakes_within: 0.71s}
then:
  - at: 0.7s
    expect: {situation: stray_primary, rules: [fence-without-lease], commands: [FenceService]}
