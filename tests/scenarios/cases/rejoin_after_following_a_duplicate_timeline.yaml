about: >-
  This standby followed a leader that was promoted to timeline 3 and then lost. The group continued on a different timeline 3, so the
  standby is reinitialised.
given: {service: {upstream: none, history: [[1, 1000], [2, 2900]]}}
expect: {situation: rejoining, rules: [rejoin], commands: [{RejoinService: {mode: copy}}]}
