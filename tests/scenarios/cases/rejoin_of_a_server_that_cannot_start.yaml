about: >-
  The upstream died in the middle of a rewind. The data directory has old data with the new history, so the server cannot start. It is
  reinitialised from the next leader without being started.
given:
  service: {state: down, upstream: none, position: [2, 9000]}
  outcomes: {RejoinService: {ok: false, ended: 20s ago}, StartService: {ok: false, ended: 0.1s ago, failures: 3}}
expect: {situation: rejoining, rules: [rejoin], commands: [{RejoinService: {mode: copy}}]}
