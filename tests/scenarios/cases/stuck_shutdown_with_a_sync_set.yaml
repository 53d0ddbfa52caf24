about: A primary with a synchronous standby is stuck in a shutdown. It is killed, because a fast shutdown could show commits that wait.
given: {node: pg1, group: {durability: sync}, lease: {sync_set: [pg2]}, service: {state: starting, is_stopping: true}}
expect: {situation: crashed, rules: [], commands: []}
then:
  - at: 3s
    given: {held_lease: {sent: 0.1s ago}}
    expect: {rules: [fence-stopping], commands: [{FenceService: {releases_lease: true}}]}
