about: >-
  The leader reacquired its own unchanged lease after it was fenced. Its service is down, and has accepted no writes in this epoch. It has
  every acknowledged write, so it is restarted in place. A standby might have less.
given:
  node: pg1
  lease: {promotions: [[6, pg1, 3, 2, 3000], [7, pg1, 4, 3, 0]]}
  service: {state: down, since: 1s ago}
  outcomes: {FenceService: {ended: 0.5s ago}}
expect: {situation: crashed, commands: [StartService]}
