about: A shorter ttl shortens the leader's deadline from when the renewal was sent, even if the response is lost.
given: {node: pg1, fences: {armed: {epoch: 7, deadline: in 4s}}, group: {ttl: 1s}, lease: {ttl: 5s}, held_lease: {sent: 1.3s ago, attempts: [{sent: 1.1s ago, ttl: 1s}]}}
expect: {situation: late, rules: [fence-expired], commands: [FenceService]}
