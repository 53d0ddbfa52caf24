about: A member's service is down. It is started read-only, regardless of which node is the leader.
given: {service: {state: down}}
expect: {situation: rejoining, rules: [start], commands: [StartService]}
