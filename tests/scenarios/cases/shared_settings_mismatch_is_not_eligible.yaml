about: A member is not eligible if its engine, durability or voters differ from the leader's, both now and before its last reload.
given:
  node: pg1
  service: {state: down, since: 1s ago}
  outcomes: {FenceService: {ended: 0.5s ago}}
  members: {pg2: {shared: [other terms, yet others]}, pg3: {shared: []}}
expect: {situation: crashed, rules: [restart-in-place], commands: [StartService], candidates: []}
