about: >-
  With two coordinators, a member takes an expired lease only if its site has had a primary lately, or the other site's coordinator shows
  that the group has not moved.
given:
  group: {sites: {active: east}}
  lease: {moved: 6s ago}
  observation: {writable: false}
  service: {stopped_for_epoch: 7, upstream: none}
  members: {pg1: {heard: 6s ago}}
  votes: {pg2: down}
  standby_site: {last_read_at: never}
expect: {situation: awaiting_site, commands: []}
then:
  - at: 0s
    given: {active_at: 53s ago}
    expect: {situation: awaiting_site, commands: []}
  - at: 0s
    given: {active_at: 7s ago, move_epoch: 8}
    expect: {situation: awaiting_site, commands: []}
  - at: 0s
    given: {active_at: 7s ago, move_epoch: 0}
    expect: {situation: expired, commands: [TakeLease]}
