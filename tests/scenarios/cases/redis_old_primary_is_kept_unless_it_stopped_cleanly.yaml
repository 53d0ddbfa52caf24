about: The position of a former primary's append-only file is a lower bound, unless it was recorded at a clean stop.
given:
  group: {engine: redis}
  lease: {overrides: [{}]}
  outcomes: {StartService: {command: {isolated: true}}}
  service: {position: [2, 2900], history: [[1, 1000]], upstream: none, own_timelines: [[6, 2]], is_reloaded: true}
expect: {situation: diverged, commands: []}
then:
  - at: 1s
    given: {service: {is_position_final: true}}
    expect: {situation: rejoining, commands: [{RejoinService: {leader: pg1, mode: copy}}]}
