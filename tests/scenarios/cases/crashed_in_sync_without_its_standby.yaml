about: >-
  In sync mode, the synchronous standby is unreachable. The other standby may lack acknowledged writes, so the leader restarts its service.
given:
  node: pg1
  group: {durability: sync}
  service: {state: down, since: 0.1s ago}
  members: {pg2: none}
  outcomes: {FenceService: {ended: 0.05s ago}}
expect: {situation: crashed, rules: [restart-in-place], commands: [StartService]}
