about: A rewind has failed. The next attempt takes a new base backup.
given: {service: {upstream: none, position: [2, 3500]}, outcomes: {RejoinService: {ok: false, ended: 0.5s ago}}}
expect: {situation: rejoining, rules: [rejoin], commands: [{RejoinService: {mode: copy}}]}
