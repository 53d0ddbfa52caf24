about: A Redis replica that is cut off for so long that its site could be assumed down must not resynchronise by itself afterwards.
given:
  group: {engine: redis, sites: {active: east}}
  service: {receiving: false}
  members: {pg1: {heard: 40s ago}}
  last_read_at: 40s ago
  active_at: 40s ago
  standby_site: {last_read_at: never}
expect: {situation: blind, commands: []}
then:
  - at: 0s
    given: {last_read_at: 55s ago}
    expect: {rules: [keep-cut-off], commands: [StopReceiving]}
  - at: 0s
    given: {service: {upstream: none}}
    expect: {rules: [keep-cut-off], commands: []}
  - at: 0s
    given: {service: {upstream: pg1, receiving: true}, active_at: 55s ago}
    expect: {situation: blind, commands: []}
