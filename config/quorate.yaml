# yaml-language-server: $schema=schema.json
# Reference for quorate.yaml: every key, with its default if it has one. Use the same file on every node.
# To validate a file, run `quorate config check FILE`.
#
# Durations (500ms, 5s, 2m, 1h, 30d) and sizes (64kB, 1GiB) need a unit. Text values are taken literally, including NO, 12:30 and 0755.
# ${NAME} and ${NAME:-default} expand environment variables (inside braces, quote them: "${NAME}"), and $$ is a dollar sign. Unknown keys
# are errors. In this file, `#key:` (without a space) marks an alternative or a key that has no default.

state_dir: /var/lib/quorate            # persistent state; each node uses a subdirectory with its own name

coordination:                          # stores the leases and the shared state; set exactly one of local, consul and etcd
  local:                               # a local file, for demos, tests or several instances on one host
    path: /var/lib/quorate/_coordination/coordination.sqlite   # must not be on a network file system
  #consul:                             # for several hosts; run a Consul agent on each, and preferably a server on three
    #url: http://127.0.0.1:8500        # or a list of URLs; the next is tried when one does not respond
    #token: secret                     # ACL token; prefer token_file
    #token_file: /etc/quorate/consul.token   # reloaded when it changes; for the ACL policy see config/consul/policy.hcl
    #prefix: quorate                   # prefix of all keys: letters, digits, dots, - and _, in parts that / separates
    #ca: /etc/quorate/tls/consul-ca.pem   # https: CA certificates; default: the system trust store
    #ca_file: /etc/quorate/tls/consul-ca.pem   # an earlier name of ca
    #verify: true                      # https: verify the server certificates
    #cert: /etc/quorate/tls/consul-client.pem  # https: client certificate, if Consul requires one
    #key: /etc/quorate/tls/consul-client.key
    #tls_server_name: server.dc1.consul   # https: name to verify in the server certificates; default: the address
    #sites:                            # two sites, each with its own Consul cluster. Each takes the keys above, which are its defaults
      #dfw: {url: "http://192.0.2.11:8500"}
      #iad: {url: "http://198.51.100.11:8500"}
  #etcd:                               # instead of Consul; see docs/etcd.md
    #url: [http://192.0.2.11:2379, http://192.0.2.12:2379, http://192.0.2.13:2379]   # the client URL of each server
    #user: quorate                     # if etcd's authentication is enabled
    #password: secret                  # prefer password_file
    #password_file: /etc/quorate/etcd.password   # reloaded when it changes
    #prefix: quorate                   # prefix of all keys
    #ca: /etc/quorate/tls/etcd-ca.pem  # https: and the other TLS keys, as for consul
    #sites:                            # two sites, each with its own etcd cluster, as for consul
      #dfw: {url: "http://192.0.2.11:2379"}
      #iad: {url: "http://198.51.100.11:2379"}

api:                                   # the agents' HTTP API; its addresses are set under nodes
  private: false                       # true: also require a token for /livez, /readyz, /groups and /metrics
  #tokens_file: /etc/quorate/tokens.yaml   # API tokens and their roles; required for writes and for reads from other hosts
  #peer_key_file: /etc/quorate/peer.key    # shared secret with which agents authenticate each other in failsafe mode. Create it with
                                           # `openssl rand -hex 32` and copy it to all nodes. To rotate it, see docs/maintenance.md
  #tls:                                # default: plain HTTP
    #cert: /etc/quorate/tls/cert.pem
    #key: /etc/quorate/tls/key.pem
    #client_ca: /etc/quorate/tls/ca.pem    # require client certificates signed by this CA

nodes:                                 # all agents; each takes its node name from --node, QUORATE_NODE or the host name
  pg1:
    address: 127.0.0.1                 # where other nodes reach this node's services; must be set with several hosts
    api: 127.0.0.1:8480                # HOST:PORT of this agent's API; the agent listens on it
    #listen: 0.0.0.0:8480              # address to listen on if it differs from api, for example in a container
    #web_url: https://pg1.example.org/ # where people reach this node's web UI, for links; default: api, or no link in a container
    #site: dfw                         # region or data centre; affects only the groups that have sites
    #watchdog:                         # last-resort fencing: a device that resets the host unless quorate's watchdog feeds it
      #device: /dev/watchdog           # the watchdog's user must be able to open it; one node per host
      #timeout: 3s                     # whole seconds; above ttl + fence_budget - renew, the reset may come too late
  pg2: {api: 127.0.0.1:8481}
  edge1: {api: 127.0.0.1:8482}

defaults:                              # default settings for all checks
  every: 5s                            # interval between runs
  timeout: 2s                          # timeout of one run
  rise: 2                              # consecutive successful runs before a check is healthy again
  fall: 3                              # consecutive failed runs before a check is unhealthy

checks:                                # health checks by name; each has a type, the common keys and the options of its type
  gateway:
    type: tcp                          # a built-in type (docs/checks.md) or a plugin
    address: 127.0.0.1:443             # tcp: HOST:PORT that must accept a connection
    level: liveness                    # depth of the check: liveness, readiness or deep, if the type supports it
    #on: [pg1, pg2]                    # nodes that run the check; default: all nodes
    #every: 1s                         # these four keys override `defaults`
    #timeout: 500ms
    #rise: 1
    #fall: 1
    requires: []                       # checks that this one depends on; while one is unhealthy, this one is unknown
    severity: critical                 # of its alerts and notifications: critical, warning or info
    labels: {}                         # for its metrics, alerts and notifications, such as {team: shop}
    #objective: 99.9%                  # for its availability; `quorate uptime` shows the error budget
  # written:begin checks
  runners:
    type: cloudspace                   # a Kubernetes cluster with its node pools in one region (docs/cloudspaces.md)
    level: readiness
    cloudspace: runners-east           # the name of the cluster at its provider
    region: us-east-1                  # the status is unknown if the provider reports another region
    kubeconfig: /etc/quorate/runners-east.kubeconfig   # without it and url: the service account of the agent's own pod
    #context: runners-east             # default: the current context
    #url: https://192.0.2.50:6443      # instead of a kubeconfig, with the next seven keys
    #token: secret                     # prefer token_file
    #token_file: /etc/quorate/runners-east.token
    #ca: /etc/quorate/runners-east.ca.pem   # as for http
    verify: true                       # false only with url
    #cert: /etc/quorate/runners-east.pem    # a client certificate, instead of a token
    #key: /etc/quorate/runners-east.key
    #tls_server_name: kubernetes       # the name in the server's certificate, if it differs from the host of url
    provider:                          # the cluster's provider and the expected pool sizes
      type: kubernetes                 # queries only the cluster; the other types are spot and exec
      #pool_label: example.test/pool   # the node label that names the pool; default: the labels of the major providers
      pools:
        runners: {min: 4, max: 25}     # or {nodes: 4}; for other pools, the number of registered nodes is expected
    #provider:                         # Rackspace Spot
      #type: spot
      #ask_every: 30s                  # the minimum interval between queries
      #organisation: example-org
      #token_file: /etc/quorate/spot.token   # the refresh token from the Spot console
      #pools: {runners: 3f6d1c1e-0b52-4c39-9a57-6c1f0e5a7b01}   # your own names for the pools
      #api_url: https://spot.rackspace.com
      #login_url: https://login.spot.rackspace.com   # where the refresh token is exchanged, using the public client_id
      #client_id: mwG3lUMV8KyeMqHe4fJ5Bb3nM1vBvRNa
      #ca: /etc/quorate/tls/ca.pem     # this key and the next four apply to both URLs
      #verify: true
      #cert: /etc/quorate/tls/client.pem
      #key: /etc/quorate/tls/client.key
      #tls_server_name: spot.example.test
      #notices_file: /var/lib/spot/notices   # the file to which your webhook appends preemption notices
    #provider:                         # a custom command that prints JSON
      #type: exec
      #command: [/usr/local/bin/runners-facts, --region, us-east]
      #env: {PROFILE: ops}             # in addition to PATH, HOME, the locale and the time zone
      #pool_label: example.test/pool
    #service_url: https://east.runners.example.test/healthz   # while this URL responds, an unreachable cluster API is only degraded
    service_status: [2xx, 3xx]         # status codes of service_url that count as healthy
    pods_wait: 5m                      # how long a pod may remain unscheduled
    building_takes: 30m                # how long provisioning a cluster, server or node may take
    #warn_before_expiry: 12h           # deep: degraded this long before credentials expire, unless they renew automatically
    every: 15s
    timeout: 5s
  consul:
    type: consul
    level: deep
    url: http://127.0.0.1:8500         # one check for each server detects a partitioned one; default: as in coordination.consul
    #token: secret                     # prefer token_file; deep needs operator:read, agent:read and key:read for read_key
    #token_file: /etc/quorate/consul-check.token
    #peers: 3                          # readiness: the expected number of servers
    read_key: quorate/check            # deep: the key for a consistent read; it does not have to exist
    slow_after: 500ms                  # deep: degraded if the read takes longer
    slow_raft: false                   # deep: true accepts a raft_multiplier of 5 (Consul's default) or more
    #ca: /etc/quorate/tls/ca.pem       # and the other TLS keys, as for http
  db-name:
    type: dns                            # needs the extra dns
    name: db.example.test
    expect: [192.0.2.10]                 # the expected addresses; by default, any address is accepted
    #server: 192.0.2.53                  # default: the name servers in resolv.conf
    slow_after: 500ms                    # degraded if the response takes longer
  shop-container:
    type: docker                       # liveness: running; readiness: its health check passes, no crash loop; deep: no restart
    container: shop                    # or one of the next two keys
    #compose_service: shop/web         # PROJECT/SERVICE
    #swarm_service: shop_web           # STACK_SERVICE; the Docker Engine must be a manager
    #replicas: 3                       # how many must run; default: as many as Compose has created, or as Swarm wants
    #may_exit_within: 30s              # compose_service: also healthy if it exits with code 0 this soon after its start
    host: unix:///var/run/docker.sock  # or tcp://HOST:PORT, context://NAME, or env (DOCKER_HOST or the current context)
    #ca: /etc/quorate/tls/ca.pem       # and the other TLS keys, as for http; any of them enables TLS over tcp://
    #image: shop:2                     # deep: the expected image, as `docker ps` shows it
  etcd:
    type: etcd
    level: deep
    url: http://127.0.0.1:2379         # one check for each server detects a partitioned one; default: as in coordination.etcd
    #peers: 3                          # deep: the expected number of servers
    slow_after: 500ms                  # deep: degraded if a request through the quorum takes longer
    #ca: /etc/quorate/tls/ca.pem       # and the other TLS keys, as for http
  disk:
    type: exec                         # a custom command, such as a Nagios plugin: exit code 0 healthy, 1 degraded, 2 unhealthy, 3 unknown
    command: [/usr/lib/nagios/plugins/check_disk, -w, 15%, -c, 5%, -p, /var/lib/postgresql]
    #env: {LC_MESSAGES: C}             # in addition to PATH, HOME, the locale and the time zone
    every: 1m
  orders:
    type: grpc                         # needs the extra grpc
    address: 127.0.0.1:50051
    #service: shop.Orders              # default: the server as a whole
    tls: false
    #ca: /etc/quorate/tls/ca.pem       # and the other TLS keys, as for http; any of them enables TLS
  nightly-export:
    type: heartbeat                    # the job calls /heartbeats/nightly-export on this node's API
    on: [pg1]                          # each of these nodes expects its own calls
    period: 1d                         # expected time between two calls
    #schedule: "30 2 * * *"            # or the job's own schedule
    timezone: UTC                      # of the schedule
    grace: 5m                          # how late a call may be; with schedule, it must cover the job's run time
    #token: a-long-random-text         # prefer token_file
    token_file: /etc/quorate/nightly-export.token
  web:
    type: http
    url: http://127.0.0.1:8080/health  # the URL to request, without credentials
    method: GET                        # GET, HEAD, OPTIONS or POST
    expect_status: [2xx]               # status codes or classes that count as healthy
    follow_redirects: false            # up to 10; another origin gets no configured header, body or client certificate
    #expect_json: {status: UP}         # JMESPath expressions, each with the value that it must have
    #expect_text: Welcome              # must occur in the body, also as part of a word; prefer expect_json
    #expect_regex: 'version \d+'       # must match somewhere in the body; RE2 syntax
    #reject_text: Exception            # must not occur in the body
    #body: '{"query": "{ping}"}'       # request body; needs method POST
    #slow_after: 1s                    # degraded if the response takes longer; default at deep or without level: half of timeout
    degraded_before_expiry: 336h       # deep: degraded this long before the certificate of an https URL expires
    #headers: {Authorization: "Bearer secret"}   # request headers; their values are treated as secrets
    #headers_file: /etc/quorate/web.headers      # further headers as `Name: value` lines, read on every run
    #ca: /etc/quorate/tls/ca.pem       # CA certificates to trust instead of the system's
    verify: true                       # verify the server's certificate
    #cert: /etc/quorate/tls/client.pem # client certificate, if the server requires one
    #key: /etc/quorate/tls/client.key  # its private key, if it is in a separate file
    #tls_server_name: web.example.test # name to verify in the server's certificate; default: the host in url
  router:
    type: ping
    host: 192.0.2.1
    count: 3                           # echo requests in one run
    max_loss_percent: 50               # degraded if more of them get no reply; unhealthy if none does
    #slow_after: 100ms                 # degraded if the average round trip takes longer
  pg-lag:
    type: postgres
    level: deep
    on: [pg1, pg2]
    dsn: host=127.0.0.1 port=5432 user=quorate dbname=postgres   # a libpq connection string for one server, without a password
    #password: secret                  # prefer password_file
    #password_file: /etc/quorate/monitor.password
    role: any                          # readiness: primary, standby or any
    min_standbys: 0                    # deep: degraded if a primary has fewer streaming standbys
    max_lag: 16MiB                     # deep: degraded if a standby's replication lag is larger
    slow_after: 5s                     # deep: degraded if a query runs for longer
    #query: SELECT count(*) FROM jobs  # one number, interval (in seconds) or boolean; runs read-only, within timeout
    #degraded_above: 100               # thresholds for its result
    #unhealthy_above: 1000
    #degraded_below: 10
    #unhealthy_below: 1
    requires: [gateway]
  cache:
    type: redis
    level: deep
    #url: redis://127.0.0.1:6379/0     # or rediss:// for TLS, or unix:///run/redis/redis.sock; instead of host, port, db and tls
    host: 127.0.0.1
    port: 6379
    db: 0
    tls: false
    #user: quorate                     # default: the user named default
    #password: secret                  # prefer password_file
    #password_file: /etc/quorate/redis.password
    #ca: /etc/quorate/tls/ca.pem       # and the other TLS keys, as for http
    role: any                          # readiness: master, replica or any
    min_replicas: 0                    # readiness: degraded if a primary has fewer replicas online
    max_lag: 16MiB                     # deep: degraded if a replica's replication lag is larger
    silent_after: 15s                  # readiness: a replica that is silent for longer is not online; deep: degraded
    slow_after: 500ms                  # deep: degraded if PING takes longer
    #write_key: quorate:check          # deep: a dedicated key for a test write on a primary; without it, nothing is written
    #queue: bull:mail:wait             # a list, set, sorted set, hash or stream whose length is read
    #degraded_above: 100               # thresholds for that length
    #unhealthy_above: 1000
    #degraded_below: 10
    #unhealthy_below: 1
  cache-sentinel:
    type: sentinel
    level: deep
    host: 127.0.0.1                    # define one check for each Sentinel
    port: 26379
    master: mymaster                   # the master's name in sentinel.conf
    tls: false
    #user: quorate                     # default: the user named default
    #password: secret                  # prefer password_file
    #password_file: /etc/quorate/sentinel.password
    #ca: /etc/quorate/tls/ca.pem       # and the other TLS keys, as for http
  shared-files:
    type: storage                        # a data disk or a network share
    level: deep
    path: /srv/shared
    mounted: true                        # require path to be a mount point
    must_exist: true                     # false: test the nearest parent directory while path is missing
    writes: true                         # readiness: test a write, with a small file that is removed at once
    degraded_below_percent: 10           # deep: degraded if less space or fewer inodes are free
    unhealthy_below_percent: 3
    every: 1m
  exporter:
    type: systemd                      # a systemd unit
    unit: node-exporter.service        # without it, the check fails if any unit on this host has failed
  certificate:
    type: tls                            # a server's TLS certificate
    address: db.example.test:5432
    #names: [db.example.test]            # the names that need a valid certificate; default: the host in address
    protocol: postgres                   # postgres negotiates TLS as a PostgreSQL client does; tls is a direct handshake
    #ca: /etc/quorate/tls/ca.pem         # and the other TLS keys, as for http; with verify: false, only the expiry is checked
    degraded_before_expiry: 336h         # degraded this long before the certificate expires
    unhealthy_before_expiry: 72h
  edge:
    type: traefik
    level: deep
    url: http://127.0.0.1:8080         # the entry point with /ping (liveness) and the API (readiness, deep)
    #user: quorate                     # basic authentication
    #password: secret                  # prefer password_file
    #password_file: /etc/quorate/traefik.password
    entry_points: [web]                # readiness: entry points that must exist
    routers: [web@file]                # readiness: routers that must exist and be enabled; omit @PROVIDER to match any provider
    services: [web@file]               # readiness: services that must exist and have a server that is up; deep checks all services
    optional_routers: []               # deep: routers that may disappear, such as [old-shop, "preview-*"]
    forget_routers_after: 24h          # deep: how long any other router that has disappeared makes the check unhealthy
    terminating_status: 503            # ping.terminatingStatusCode; a draining Traefik is degraded (liveness) or unhealthy (readiness)
    #entry_host: 192.0.2.13            # where the entry points listen, regardless of DNS; default: the host in url
    requests:                          # readiness: client requests that a backend must answer, not Traefik itself
      - url: http://shop.example.test/healthz   # host and path choose the router, the port the entry point
        expect_status: [2xx]           # as for http; Traefik's own 404, 502, 503 and 504 are never healthy
        #expect_text: ok
    certificates: []                   # deep: names (NAME:PORT if not 443) whose certificates are checked, besides those of requests
    degraded_before_expiry: 336h       # deep: degraded this long before a certificate expires
    unhealthy_before_expiry: 72h
    #metrics_url: http://127.0.0.1:8080/metrics   # deep: checks every loaded certificate (degraded at worst); config_files needs it
    #config_files: [/etc/traefik/dynamic]   # the file provider's files and directories; a change must cause a reload.
                                       # Replace files with a rename: Traefik may load a partly written file
    reload_within: 10s                 # how long that reload may take
    #ca: /etc/quorate/tls/ca.pem       # and the other TLS keys, as for http; all but tls_server_name apply to requests and certificates
  # written:end

maintenance_windows:                   # recurring periods in which checks cause no notification, alert or remediation
  patch-night:
    schedule: "0 3 * * 0"              # when it begins: minute, hour, day of month, month, day of week
    timezone: UTC
    duration: 1h
    checks: [web, "cache*"]            # names or patterns

preconditions:                         # the regular tests of the next failover; see docs/preconditions.md
  accept:                              # failures that are intended. They no longer degrade a group, or affect the choice of a leader
    - name: vip_link
      group: pg-main                   # default: all groups
      node: pg2                        # default: all nodes
      subject: vip 192.0.2.100         # default: all subjects
      why: its second network card is on order

groups:                                # failover groups, each with one lease and one leader
  pg-main:
    engine: postgres                   # type of service: postgres, redis, service or sentinel
    members:                           # nodes that run the service; a member can override the keys of the engine section
      pg1:
        priority: 100                  # preference among otherwise equal failover candidates; 0: never promoted
        nofailover: false              # true: never promote this member
        nosync: false                  # true: never the synchronous standby, and so never a failover candidate with durability: sync
        noloadbalance: false           # true: the replica and sync endpoints return 503, so load balancers send it no readers
        port: 5433                     # overrides `postgres.port` for this member
        data_dir: /var/lib/postgresql/15/pg1
      pg2:
        priority: 90
        port: 5434
        data_dir: /var/lib/postgresql/15/pg2
    witnesses: [edge1]                 # nodes that monitor the service and vote, but do not run it
    lease:
      ttl: 5s                          # how long the lease is valid after each renewal; at least 500ms
      renew: 1s                        # interval between renewals; less than half of ttl
      fence_budget: 500ms              # time allowed for fencing; at least 100ms
      failsafe: true                   # keep the lease with direct acknowledgements from the voters while Consul is unavailable (not needed
                                       # with the local coordinator)
    fence: auto                        # auto: all fencing layers that the host supports, at least seal and watchdog. Or list the required
                                       # layers: [seal, kernel, watchdog]. kernel: the packet filter blocks the client port once the lease
                                       # expires (needs nf_tables, CAP_NET_ADMIN, and IP addresses for all nodes)
    quorum:
      patience: 10s                    # how long a quorum must see the service as down while the leader still renews its lease. The leader
                                       # then steps down or is replaced by a forced takeover (never in a group of two voters, which has no
                                       # majority against the leader)
      forced_takeovers: 3              # maximum forced takeovers per hour; after that, none until `quorate resume GROUP`
    durability: sync                   # sync: a write is acknowledged once the sync set has it. async: a failover can lose the last ones.
                                       # Default: sync, except for a Redis that evicts keys (docs/redis.md), and where it is impossible,
                                       # as if all of a leader's candidates have nosync
    max_lag: 1MiB                      # maximum replication lag of a failover candidate, if commits do not wait for it
    on_crash: failover                 # failover or restart: action of the leader when its service crashes
    restart_timeout: 10s               # with on_crash: restart, time allowed before the leader releases the lease
    sync_timeout: 3s                   # with sync: how long commits wait for an unresponsive standby before it is removed from the sync set
                                       # never: strict mode, in which commits wait until a standby confirms them
    on_diverged: auto                  # a member with writes that the leader lacks. hold: keep it read-only until `quorate reinit`.
                                       # rejoin: discard them, except after a forced promotion. auto: hold a Postgres if they may have
                                       # been acknowledged
    cooldown: 1m                       # minimum time between forced takeovers; doubles with each further one within an hour; at least ttl.
                                       # It never delays a failover after the lease has expired
    #sites:                            # for a group that spans sites; default: the sites of its nodes are ignored
      #first: dfw                      # with coordination.consul.sites: the site in which the group is bootstrapped
      #sync_standby: other_site        # with one Consul cluster: other_site loses no write with a site; same_site commits faster
      #failover_delay: 1m              # with one Consul cluster: how long other sites wait for the leader's site if it is unreachable
      #independent: false              # true: do not report that its leader is in another site than those of the other groups
    member_checks: []                  # any of alive, deep, disk and wal: checks of each Postgres or Redis member, named NODE-GROUP-KIND
    #client:                           # the connection that applications use; tested through its route, and against every candidate
      #dsn: host=db.example.test dbname=app user=app   # Postgres
      #query: SELECT 1 FROM orders LIMIT 1   # Postgres; read-only, and its result is ignored
      #password_file: /etc/quorate/app.password   # Postgres and Redis
      #host: cache.example.test        # Redis
      #port: 6379                      # Redis
      #user: default                   # Redis
      #url: http://app.example.test/health   # a service
      #tls: {ca: /etc/quorate/tls/ca.pem}   # Redis and a service; the TLS keys are those of the http check
    #backups:                          # scheduled backups; set pgbackrest for Postgres, or restic for Redis
      #pgbackrest:                     # repositories, encryption and retention are set in its own file
        #stanza: pg-main               # default: the name of the group
        #config: /etc/pgbackrest/pgbackrest.conf   # default: the file that pgBackRest finds by itself
      #restic:
        #repositories: [/srv/backups/cache]   # each snapshot is stored in all of them
        #env_file: /etc/quorate/restic.env   # NAME=VALUE lines: RESTIC_PASSWORD and the credentials of the storage
        #keep: 30d                     # how long snapshots are kept
      #schedules:                      # default: full on Sundays and diff on other days at 01:00 UTC; Redis: every hour
        #- schedule: "0 1 * * 0"       # minute, hour, day of month, month, day of week
          #timezone: UTC
          #type: full                  # or diff, incr
      #read_from: leader               # or standby, which needs pgBackRest's TLS server or SSH on every member
      #clone: leader                   # or backup: where a member without data gets it
    #objectives:                       # `quorate uptime`, drills and the backup check compare their measurements with these
      #availability: 99.9%             # share of the time in which the group must accept writes
      #failover:
        #rto: 30s                      # longest acceptable time without writes
        #rpo: 0s                       # longest acceptable period of lost writes; default: 0s with durability: sync, otherwise 5s
      #restore:
        #rto: 15m                      # longest acceptable duration of a restore
        #rpo: 5m                       # longest acceptable time until a write is in the repository
    #drills:                           # without a schedule, a drill runs only by `quorate drill`
      #client:                         # as above; default: the group's client, or else, for Postgres and Redis, the members
        #dsn: host=db.example.test dbname=app user=drill
        #query: SELECT 1               # used only if the group has no client of its own
        #password_file: /etc/quorate/drill.password
        #host: cache.example.test
        #port: 6379
        #user: default
        #url: http://app.example.test/health
        #tls: {ca: /etc/quorate/tls/ca.pem}
      #only_while: ha                  # a gate that must be open
      #switchover:
        #schedule: "0 10 * * 2"
        #timezone: UTC
      #kill:                           # kills the leader's service
        #schedule: "0 10 * * 3#1"      # the first Wednesday of each month
        #timezone: UTC
        #allow_data_loss: false        # required with durability: async
      #rehearsal:                      # with sites: tests that each other site could take over, and changes nothing
        #schedule: "0 9 * * *"
        #timezone: UTC
      #restore:                        # restores the newest backup into a temporary directory
        #schedule: "0 4 * * 0"
        #timezone: UTC
        #dir: /var/tmp/quorate         # default: the parent of the data directory
        #database: postgres            # where sql runs
        #sql: SELECT count(*) > 0 FROM orders   # must return true
    #remote_fence:                     # fences an old primary that still accepts writes after its lease expired; set one method
      #docker:                         # kill its container
        #engine: unix:///var/run/docker.sock   # or tcp://{address}:2375
        #containers: {pg1: postgres-1, pg2: postgres-2}   # container name of each member
        #ca: /etc/quorate/tls/ca.pem   # and the other TLS keys, as for the http check; any of them enables TLS over tcp://
      #exec: [/usr/local/bin/power-off, "{node}", "{address}", "{epoch}"]   # run a program (no shell); exit code 0 means fenced
      #http:                           # send an HTTP request; status 2xx means fenced
        #url: https://power.example.test/off/{node}
        #method: POST                  # or PUT, PATCH, DELETE
        #body: '{"epoch": {epoch}}'
        #headers_file: /etc/quorate/power.headers   # `Name: value` lines with secret headers
        #ca: /etc/quorate/tls/ca.pem   # and the other TLS keys, as for the http check
      #timeout: 10s                    # an attempt that takes longer is aborted and retried
    #follows_leader:                   # client routing and hooks that follow the leader; one per list entry
      #- vip:                          # a virtual IP address (needs CAP_NET_ADMIN, CAP_NET_RAW and the extra net)
          #mode: netlink               # the agent assigns the address with a lifetime, so that it expires unless it is renewed; the other
                                       # modes, keepalived and exec, follow below
          #address: 192.0.2.100/24     # IPv4 or IPv6 with prefix length, or a list: [192.0.2.100/24, "2001:db8::64/64"]. An address is not
                                       # assigned while another host responds on it
          #interface: eth0             # default: the interface that has an address in the same network
          #site: dfw                   # only a leader in this site assigns the address; default: every leader
          #reset_connections: true     # end the address's TCP connections when it moves, so that no client waits for the old host
          #label: eth0:db              # label of an IPv4 address in `ip addr`; at most 15 characters
          #routes:                     # added and removed with the VIP, which is their source address
            #- to: default             # or a network: 198.51.100.0/24
              #via: 192.0.2.1
              #table: 100              # routing table number; default: the main table
              #metric: 50              # lower wins; an existing route is never replaced, so a route to the same destination needs a
                                       # different metric
      #- vip:
          #mode: keepalived            # keepalived assigns the address, and quorate controls it through a track file. If the agent dies,
                                       # THE FILE KEEPS ITS LAST VALUE and the watchdog cannot remove the VIP, so keepalived also needs a
                                       # vrrp_script that queries the agent (docs/vip.md has a complete keepalived.conf)
          #address: 192.0.2.101/24     # as in keepalived.conf; quorate checks every second whether it is assigned
          #interface: eth0             # interface on which to probe for address conflicts; default: as above
          #site: dfw                   # as above
          #reset_connections: true     # as above
          #track_file: /run/quorate/pg-main.vip   # keepalived's track_file; the agent's user must be able to write to its directory
          #leader: 0                   # file content on the leader, and on the other nodes; these values suit `weight 0`
          #others: 1
          #patience: 5s                # time allowed for keepalived to assign the address; more than 4 times its advert_int
      #- vip:
          #mode: exec                  # custom commands (argument lists, no shell) make a provider send the address to the leader's host.
                                       # They receive QUORATE_GROUP, _NODE, _ADDRESS and _INTERFACE
          #address: 203.0.113.7/32
          #interface: eth0             # only passed to the commands
          #site: dfw                   # as above
          #reset_connections: true     # as above
          #up: [/usr/local/bin/vip, up]        # takes the address from whichever host has it; exit code 0: done
          #down: [/usr/local/bin/vip, down]    # optional: undoes `up` on a former leader, if its agent is running
          #check: [/usr/local/bin/vip, check]  # runs on the leader every 10 s; exit code 0: assigned to this host, 1: not
          #local_address: true         # give the leader's host the address; false if the provider translates it
          #timeout: 10s                # a command that takes longer is killed
      #- vip:
          #mode: cloud                 # a floating address in a cloud; the default if `cloud` is set
          #address: 203.0.113.8/32
          #interface: eth0             # default: lo
          #site: dfw                   # as above
          #reset_connections: true     # as above
          #cloud:
            #provider: hetzner         # a Floating IP of Hetzner Cloud (the extra hetzner)
            #servers: {pg1: 4711, pg2: 4712, pg3: 4713}   # the ID of each member's server
            #token_file: /etc/quorate/hetzner.token       # an API token that may read and write; default: the variable HCLOUD_TOKEN
            #url: https://api.hetzner.cloud/v1
      #- vip:
          #address: 198.51.100.8/32
          #cloud:
            #provider: aws             # Amazon EC2 (the extra aws)
            #region: eu-central-1
            #instances: {pg1: i-0123456789abcdef1, pg2: i-0123456789abcdef2, pg3: i-0123456789abcdef3}
            #route_tables: [rtb-0123456789abcdef0]        # tables with a route to the address; default: the address is an Elastic IP
            #profile: quorate          # a profile in the shared AWS configuration; default: boto3's credential chain
            #endpoint_url: https://ec2.eu-central-1.amazonaws.com   # an alternative URL for the API
      # written:begin followers
      #- dns:
          #provider: cloudflare        # Cloudflare
          #name: db                    # this key, and those below without a comment, work as for rfc2136
          #zone: example.test
          #ttl: 60                     # at least 60
          #addresses: {}
          #zone_id: 0123456789abcdef0123456789abcdef
          #proxied: false              # true (HTTP only): clients connect through Cloudflare's proxy; default: as the record is
          #name_servers: [192.0.2.53]  # as for powerdns; default: those that Cloudflare has assigned to the zone
          #token_file: /etc/quorate/cloudflare.token   # default: the variable CLOUDFLARE_API_TOKEN
          #url: https://api.cloudflare.com/client/v4
          #ca: /etc/quorate/tls/ca.pem # and the other TLS keys, as for the http check
      #- dns:
          #provider: consul            # NAME.query.consul and NAME.service.consul
          #name: db                    # this key, and those below without a comment, work as for rfc2136
          #ttl: 5                      # the TTL of NAME.query.consul
          #addresses: {}
          #name_servers: ["127.0.0.1:8600"]   # where NAME.query.consul is verified; default: only in the catalogue
          #url: http://127.0.0.1:8500  # or a list; default: the URLs, token and TLS keys of coordination.consul
          #token: secret               # prefer token_file
          #token_file: /etc/quorate/consul-dns.token   # or CONSUL_HTTP_TOKEN; needs write on node quorate, service and query NAME
          #ca: /etc/quorate/tls/ca.pem # and the other TLS keys, as for the http check
          #site: dfw                   # only a leader in this site updates it; default: every leader
      #- dns:
          #provider: powerdns          # the HTTP API of PowerDNS
          #name: db                    # this key, and those below without a comment, work as for rfc2136
          #zone: example.test
          #ttl: 5
          #addresses: {}
          #name_servers: [192.0.2.53, 192.0.2.54]   # where the name is verified (needs the extra dns); default: the zone's NS records
          #url: http://192.0.2.53:8081
          #ca: /etc/quorate/tls/ca.pem # and the other TLS keys, as for the http check
          #server_id: localhost
          #api_key_file: /etc/quorate/powerdns.key   # default: the variable PDNS_API_KEY
      #- dns:                          # a DNS record for the leader; checked and corrected every 10 s, and never delays a failover
          #provider: rfc2136           # dynamic updates on your own server: BIND, Knot, PowerDNS (needs the extra dns)
          #name: db                    # relative to the zone, or a list such as [db, db-rw]; @ is the zone apex
          #zone: example.test
          #ttl: 5                      # the TTL of the records, in seconds
          #addresses:                  # by member, or by site if the group has `sites`; default: the member's address in `nodes`
            #pg1: [192.0.2.11, "2001:db8::11"]   # IP addresses, or one host name for a CNAME: [lb.example.test]
          #server: 192.0.2.53          # the zone's primary, with :PORT if it is not 53
          #tsig_file: /etc/quorate/tsig.key   # from tsig-keygen; the key must be allowed to update NAME and _quorate.NAME (TXT)
          #secondaries: [192.0.2.54]   # must serve a change before it is complete; default: the zone's NS records
      #- dns:
          #provider: route53           # Amazon Route 53 (needs the extra route53)
          #name: db                    # this key, and those below without a comment, work as for rfc2136
          #zone: example.test
          #ttl: 5
          #addresses: {pg1: [lb.example.net]}
          #zone_id: Z0123456789ABC
          #aliases:                    # host names in addresses that get an alias record, which the zone apex can have, instead of a CNAME
            #lb.example.net: {zone_id: Z0123456789DEF, ipv6: false, evaluate_target_health: false}   # the target's hosted zone; ipv6 adds AAAA
          #name_servers: [192.0.2.53]  # as for powerdns
          #set_identifier: quorate     # manage the PRIMARY record of a failover pair; default: a simple record
          #health_check: 01234567-89ab-cdef-0123-456789abcdef   # the health check of that PRIMARY record
          #profile: quorate            # a profile in the shared AWS configuration; default: boto3's credential chain
          #endpoint_url: https://route53.amazonaws.com   # an alternative URL for the API
      #- consul_service:               # a Consul service whose only instance is the leader: NAME.service.consul
          #name: pg-main
          #port: 5432                  # default: the port of the group's service
          #url: http://127.0.0.1:8500  # or a list; default: the URLs, token and TLS keys of coordination.consul
          #token: secret               # prefer token_file
          #token_file: /etc/quorate/consul-signposts.token   # config/consul/signposts.hcl lists the permissions
          #ca: /etc/quorate/consul-ca.pem   # and the other TLS keys, as for the http check
          #timeout: 2s                 # a server that does not respond in time is retried at the next poll
          #site: dfw                   # only a leader in this site updates it; default: every leader
      #- haproxy:                      # enables only the leader's server, through the runtime socket
          #sockets: [/run/haproxy/admin.sock, "192.0.2.13:9999"]   # one for every HAProxy that clients use, with `level admin`
          #backend: pg-main
          #servers: {pg1: server1}     # for servers that are not named after their node
          #others: maint               # or drain: no new clients, but health checks continue
          #weight: 100                 # the leader's weight; default: the weight in HAProxy's configuration
          #close_sessions: true        # disconnect the clients of the other servers, so that they reconnect to the leader
          #timeout: 2s
          #site: dfw                   # only a leader in this site updates it; default: every leader
      #- kubernetes_service:           # a Service that selects the leader's pod; the members are named after the pods of a StatefulSet
          #name: pg-main               # create it without a selector; the agents need `get` and `patch` on it
          #namespace: shop             # default: that of the agent's pod
          #url: https://192.0.2.50:6443   # default, also for the next two keys: the pod's API server and service account
          #token_file: /etc/quorate/kubernetes.token
          #ca: /etc/quorate/kubernetes-ca.pem   # and the other TLS keys, as for the http check
          #timeout: 2s                 # a server that does not respond in time is retried at the next poll
          #site: dfw                   # only a leader in this site updates it; default: every leader
      #- nginx:                        # an upstream of this host's nginx whose only server is the leader
          #upstream: pg-main           # the name used in `proxy_pass`
          #path: /etc/nginx/quorate/pg-main.conf   # nginx includes it and may not start without it, so create it with these lines:
                                      # # quorate: {"group": "pg-main", "epoch": 0, "node": "nobody"}
                                      # upstream pg-main { server 127.0.0.1:1 down; }
          #block: stream               # the block that includes it: stream or http
          #listen: ["127.0.0.1:8098", "127.0.0.1:8099"]   # two free ports, on which nginx reports the loaded file to confirm a reload
          #reload: [/usr/sbin/nginx, -s, reload]   # or [/usr/bin/systemctl, reload, nginx]; the agent's user must be permitted to run it
          #port: 5432
          #settings: {}                # additional directives for the upstream, such as {keepalive: "16"} with block: http
          #timeout: 2s
          #site: dfw                   # only a leader in this site updates it; default: every leader
      #- pgbouncer:                    # moves clients to the new leader, keeping them connected where possible
          #consoles: ["192.0.2.13:6432"]   # the admin console of every PgBouncer that clients use
          #user: quorate               # one of its admin_users
          #password_file: /etc/quorate/pgbouncer.password
          #tls: {mode: verify-full, ca: /etc/quorate/tls/ca.pem}   # as for postgres.tls
          #databases: [app]            # as named in PgBouncer's configuration
          #prepared: /etc/pgbouncer/leader-{node}.ini   # PgBouncer's configuration for each leader; or, if it runs on the leader's host:
          #include: /etc/pgbouncer/databases.ini        # a file that its configuration includes
          #settings: {app: dbname=app pool_size=20}     # with include
          #port: 5432
          #patience: 3s                # how long a running transaction is waited for; at most 5s
          #timeout: 2s
          #site: dfw                   # only a leader in this site updates it; default: every leader
      #- traefik_consul:               # a Traefik service, through Traefik's Consul provider
          #service: pg-main
          #protocol: tcp               # or http, https
          #port: 5432
          #api: ["http://192.0.2.21:8080"]   # the API of every Traefik that clients use; without it the route is not verified
          #api_tls: {ca: /etc/quorate/traefik-ca.pem}   # TLS keys for the API, as for the http check
          #headers_file: /etc/quorate/traefik.headers   # for the API, such as Authorization
          #root: traefik               # Traefik's providers.consul.rootKey
          #epoch_root: quorate-signposts   # where the epoch is stored; must be outside the keys that Traefik reads
          #url: http://127.0.0.1:8500  # or a list; default: the URLs, token and TLS keys of coordination.consul
          #token: secret               # prefer token_file
          #token_file: /etc/quorate/consul-signposts.token
          #ca: /etc/quorate/consul-ca.pem   # and the other TLS keys, as for the http check
          #timeout: 2s
          #site: dfw                   # only a leader in this site updates it; default: every leader
      #- traefik_file:                 # the same through a file on the leader's host, or in a directory that all hosts share
          #service: pg-main
          #protocol: tcp
          #port: 5432
          #path: /etc/traefik/dynamic/pg-main.yaml   # a dedicated file; it must contain nothing else
          #api: http://127.0.0.1:8080  # or a list; without it the route is not verified
          #api_tls: {ca: /etc/quorate/traefik-ca.pem}
          #headers_file: /etc/quorate/traefik.headers
          #load_balancer: {}           # additional load balancer settings for this service
          #timeout: 2s
          #site: dfw                   # only a leader in this site updates it; default: every leader
      # written:end
      #- hook:                         # custom commands (argument lists, no shell); each may run more than once
          #on_elected: [/usr/local/bin/up]      # once the service accepts writes and all client routing points here; hooks receive
                                                # QUORATE_GROUP, QUORATE_EPOCH, QUORATE_ROLE (elected, defeated, error) and QUORATE_NODE
          #on_defeated: [/usr/local/bin/down]   # on the former leader, once no client routing points to it
          #on_error: [/usr/local/bin/cry]       # on the leader, when its service crashes, fails to start or is unhealthy
          #timeout: 10s                # a command that takes longer is killed, with its child processes
    postgres:                          # settings for engine postgres; each member can override them
      #data_dir: /var/lib/postgresql/15/main   # data directory (PGDATA); the Postgres user must be able to write to its parent
      #config_file: /etc/postgresql/15/main/postgresql.conf   # if it is outside data_dir (as on Debian)
      bin_dir: /usr/lib/postgresql/15/bin   # directory of pg_ctl, pg_rewind and pg_basebackup; default: search PATH
      socket_dir: /run/postgresql      # directory of the Unix socket; this key and the next must match postgresql.conf
      port: 5432
      #published_port: 15432           # port for clients and other nodes if it differs, for example in a container
      os_user: postgres                # system user that runs Postgres; default: the agent's user
      control: pg_ctl                  # method of starting and stopping Postgres
      database: postgres               # database to connect to
      #tls:                            # TLS between nodes; by default libpq uses TLS if offered, without verification
        #mode: verify-full             # libpq's sslmode; each server's certificate must include the `address` of its node
        #ca: /etc/quorate/tls/ca.pem
        #cert: /etc/quorate/tls/client.pem   # client certificate, if the servers require one
        #key: /etc/quorate/tls/client.key
      admin:                           # superuser, over the Unix socket
        user: postgres
        #password: secret              # each role takes a password, a password_file (preferred; one line, mode 0600) or neither
        #password_file: /etc/quorate/admin.password
      monitor:                         # role with which all nodes monitor this instance over the network
        user: quorate
        #password: secret
        #password_file: /etc/quorate/monitor.password
      replication:                     # role for streaming replication and base backups
        user: replicator
        #password: secret
        #password_file: /etc/quorate/replication.password
      #rewind:                         # role for pg_rewind; default: the admin user, over the network
        #user: quorate_rewind
        #password: secret
        #password_file: /etc/quorate/rewind.password
      #logical_slots: ignore           # failover: logical slots with the option `failover` survive a failover (Postgres 17, sync)
      parameters: {}                   # Postgres settings, such as {shared_buffers: 2GB}; a member's are added to these
      pg_hba: []                       # rules at the top of pg_hba.conf, such as ["host app app 192.0.2.0/24 scram-sha-256"]
      admit_nodes: false               # keep rules there that admit quorate's roles from the group's nodes; pg_hba implies it
      durability_exceptions:           # what weakens durability on purpose, and so does not make the group unhealthy
        roles: []                      # roles that may have their own synchronous_commit
        databases: []                  # databases that may have their own synchronous_commit
        settings: []                   # for the whole server: synchronous_commit, fsync, full_page_writes
      #keep_slots: [dr_site]           # physical slots that the primary creates if they are missing; every such slot survives a failover
      start_timeout: 1m                # maximum time for Postgres to start
      stop_timeout: 5s                 # maximum time for a clean shutdown, after which Postgres is stopped by force
      rejoin_timeout: 1h               # a rewind or base backup that makes no progress for this long is restarted
    #redis:                            # settings for engine redis (Redis 7.0 or later, or Valkey)
      #data_dir: /var/lib/redis        # Redis' `dir`; no other program may use it as its working directory
      #config_file: /etc/redis/redis.conf   # quorate keeps a `replicaof` line in it, so Redis always starts as a replica
      #bin_dir: /usr/bin               # directory of the server executable; default: search PATH
      #socket: /run/redis/redis-server.sock   # Redis' `unixsocket`; default: connect to 127.0.0.1 on `port`
      #port: 6379
      #published_port: 16379           # as for postgres
      #tls:                            # if the port uses TLS; replication uses Redis' own tls-replication setting
        #ca: /etc/quorate/tls/ca.pem   # and the other TLS keys, as for the http check
      #os_user: redis                  # system user that runs Redis; default: the agent's user
      #control: valkey-server          # server executable; default: redis-server, or valkey-server if only that is installed
      #admin:                          # ACL user with all permissions, used by the local agent
        #user: default
        #password: secret              # prefer password_file
        #password_file: /etc/quorate/redis-admin.password
      #monitor:                        # ACL user for monitoring from all nodes; needs +info +config|get +setrange ~quorate:probe
        #user: default
        #password: secret
        #password_file: /etc/quorate/redis-monitor.password
      #replication:                    # ACL user for replication; needs +psync +sync +replconf +ping. Without a password, the server's own
                                       # masterauth applies
        #user: default
        #password: secret
        #password_file: /etc/quorate/redis-replication.password
      #min_replicas_to_write: 1        # Redis rejects writes unless this many replicas responded within the lease ttl (at least 2s), which
                                       # fences it independently of quorate. 0: a primary without replicas keeps accepting writes. With
                                       # more than the number of members minus two, writes stop when a host is lost. Default: as in redis.conf
      #start_timeout: 1m               # a start fails if loading makes no progress for this long
      #stop_timeout: 5s                # maximum time for a clean shutdown; Redis is then stopped by force once a replica has all data
      #rejoin_timeout: 1h              # a full resynchronisation that makes no progress for this long is restarted
      #discovery:                      # every agent of the group answers the clients that find the primary through Sentinel
        #master: mymaster              # the master's name that clients ask for
        #port: 26379                   # groups with different master names can share it
        #listen: 192.0.2.11            # default: all addresses, including a VIP
        #announce: vip                 # clients are told the group's first VIP, if it has one; member: the address of the primary's node
        #user: default                 # with a password, clients must log in to this port
        #password_file: /etc/quorate/sentinel.password
        #password: secret              # prefer password_file
        #max_connections: 1000
        #tls:                          # default: plain TCP
          #cert: /etc/quorate/tls/sentinel.pem
          #key: /etc/quorate/tls/sentinel.key
          #client_ca: /etc/quorate/tls/ca.pem   # require client certificates signed by this CA
  scheduler:                           # any service with one active instance, such as a proxy pair, a scheduler or cron jobs
    engine: service
    members:
      pg1: {priority: 100, unit: scheduler@1.service}
      pg2: {priority: 90, unit: scheduler@2.service}
    service:
      runs: leader                     # leader: the service runs only on the leader, and fencing kills it. everywhere: it runs on all
                                       # members, only client routing (a VIP) moves, and fencing removes only that
      #unit: scheduler.service         # systemd unit, with Restart=no; or exactly one of container, program, and start with stop
      #container: scheduler            # existing Docker container, with `restart: "no"` and without --rm; docs/services.md explains what the
                                       # watchdog can kill
      #docker_host: unix:///var/run/docker.sock   # address of this node's Docker Engine; or tcp://127.0.0.1:2375
      #program: [/usr/local/bin/scheduler, --foreground]   # quorate runs it in `directory`; no shell
      #start: [/usr/local/bin/scheduler, start]   # commands that start or stop the service and exit; it must run in `directory`
      #stop: [/usr/local/bin/scheduler, stop]
      #directory: /var/lib/scheduler   # working directory of all service processes and of no others; fencing finds them by it. If a started
                                       # service runs elsewhere, fencing is never confirmed: the node keeps the lease, and `quorate status`
                                       # shows why
      #os_user: scheduler              # system user that runs the service; default: the agent's user
      #port: 8090                      # client port, also on 127.0.0.1; other nodes probe it to see whether the instance is active. Without
                                       # it they query the node's agent
      #published_port: 18090           # as for postgres
      #health: [scheduler-ready]       # checks; the leader releases the lease when one is unhealthy and another member is healthy
      failover_after: 0s               # how long the leader must be unhealthy without a break before it releases the lease
      rest: 1m                         # with runs: leader, how long a member is ineligible after it was unhealthy
      preempt: false                   # true: fail back automatically to a member with a higher priority
      preempt_after: 30s               # how long that member must be healthy before the failback
      start_timeout: 30s               # maximum time for the service to start
      stop_timeout: 10s                # maximum time for a clean shutdown, after which the service is stopped by force
  #redis-cache:                        # Redis Sentinel manages the failover; quorate reports it and updates client routing
    #engine: sentinel                  # no lease, votes or fencing; keys that configure those are errors here
    #members:
      #edge1:
        #port: 6380                    # overrides `sentinel.port` for this member
        #address: cache1.example.test  # address that the Sentinels report, if it differs from the node's
    #sentinel:                         # settings for engine sentinel
      #sentinels: [192.0.2.21:26379, 192.0.2.22:26379, 192.0.2.23:26379]   # all Sentinels of this master; an odd number
      #master: mymaster                # master name in sentinel.conf
      #port: 6379                      # port of the members' Redis
      #published_port: 16379           # port for clients, if it differs from the one that the Sentinels report
      #address: 192.0.2.21             # useful only for a single member, as above
      #user: quorate                   # user name for the Sentinels; default: the default user
      #password: secret                # prefer password_file
      #password_file: /etc/quorate/sentinel.password
      #tls:                            # default: plain TCP
        #ca: /etc/quorate/tls/ca.pem   # and the other TLS keys, as for the http check
      #redis:                          # login on the Redis servers; a switchover loses writes unless it works (docs/redis.md)
        #user: quorate                 # default: the default user
        #password: secret              # prefer password_file
        #password_file: /etc/quorate/redis.password
        #tls:                          # default: as for the Sentinels
          #ca: /etc/quorate/tls/ca.pem
      #every: 1s                       # polling interval; events that the Sentinels publish are handled immediately
      #hold: 5s                        # how long a VIP stays after the Sentinels become unreachable; more than twice `every`
    #follows_leader:                   # as above
      #- vip: {address: 192.0.2.101/24}

gates:                                 # conditions that a deployment, a CI job or Terragrunt can wait for (docs/gates.md): `quorate gate
                                       # storefront --wait 75m`
  storefront:
    needs:                             # all must be healthy; each is a check, or CHECK/PART for a component such as a node pool
      - web
      - any: [gateway, edge]           # one is enough; a nested list counts as one entry: [[east, east/pool], [west, west/pool]]
      #- {at_least: 2, of: [gateway, edge, consul]}   # this many must be healthy
    hold: 1m                           # how long all must be healthy before the gate opens; it closes immediately
    allow_degraded: false              # true: treat a degraded check as healthy

#ha:                                   # a primary and a secondary Kubernetes cluster (cloudspace), for `quorate ha-status`
  #enabled: true                       # false: use only the primary; the gate ignores its requirements on the secondary
  #primary: east                       # the checks of the two clusters
  #secondary: west
  #gate: runners                       # the gate that decides whether both can be used

#traffic:                               # blue-green and canary rollouts, or weights that follow health (docs/rollouts.md)
  #shop:
    #on: [pg1, pg2]                     # the nodes that have a proxy; default: all
    #sides:                             # exactly two, each with the checks that it needs, as in a gate
      #blue: {needs: [web]}
      #green: {needs: [gateway]}
    #start: blue                        # the active side until the first rollout; default: the first
    #traefik_file:                      # set exactly one of traefik_file, haproxy and nginx
      #path: /etc/traefik/dynamic/shop.yaml   # a dedicated file in a watched directory
      #service: shop                    # routers refer to it as shop@file
      #services: {blue: blue@docker, green: green@docker}
      #api: http://127.0.0.1:8080
      #metrics: http://127.0.0.1:8080/metrics
      #headers_file: /etc/quorate/traefik.headers   # `Name: value` lines for these requests, such as Authorization
      #ca: /etc/quorate/tls/ca.pem      # and the other TLS keys, as for the http check
      #sticky: false                    # true: a cookie keeps each client on one side
      #timeout: 5s                      # for each request to the proxy, and for it to apply a change
    #haproxy:
      #socket: /run/haproxy/admin.sock  # or HOST:PORT; with `level admin`
      #backend: shop
      #servers: {blue: [b1, b2], green: [g1, g2]}
      #state_file: /var/lib/quorate/local/shop.state   # the backend's `server-state-file-name`: a reload keeps the weights
      #timeout: 5s
    #nginx:
      #path: /etc/nginx/quorate/shop.conf   # a dedicated file that the http block includes
      #upstream: shop
      #servers: {blue: ["192.0.2.21:80"], green: ["192.0.2.22:80"]}
      #listen: 127.0.0.1:8479           # a free port on which nginx reports the loaded weights
      #reload: [/usr/sbin/nginx, -s, reload]
      #settings: {}                     # additional directives for the upstream, such as {keepalive: "16"}
      #access_log: /var/log/nginx/shop.log   # written by nginx in the format quorate_shop; without it, set `counts`
      #timeout: 5s
    #rollout:
      #steps: [5, 25, 50, 100]          # the new side's percentage in each step; [100] is blue-green
      #hold: 5m                         # minimum duration of each step
      #patience: 1h                     # maximum duration; the rollout is then undone as undecided
      #drain: 30s                       # the wait for the old side's open requests
      #max_silence: 30s                 # undo it if the new side completes no response, or cannot be observed, for this long
      #more_errors: 1%                  # allowed excess over the old side's error rate, in percentage points
      #more_client_errors: 10%          # allowed excess of 4xx responses
      #slow: 300ms                      # nginx, Traefik: no shorter request is slow; default: it depends on the old side
      #more_slow: 5%                    # allowed excess of slow requests
    #counts:                            # default: the proxy's counters; `none` relies on the checks alone
      #prometheus: http://192.0.2.41:9090
      #requests: sum(increase(http_requests_total{side="{side}"}[{window}]))
      #errors: sum(increase(http_requests_total{side="{side}", code=~"5.."}[{window}])) or vector(0)
      #client_errors: sum(increase(http_requests_total{side="{side}", code=~"4.."}[{window}])) or vector(0)
      #slow: sum(increase(slow_requests_total{side="{side}"}[{window}]))
      #headers_file: /etc/quorate/prometheus.headers
      #ca: /etc/quorate/tls/ca.pem      # and the other TLS keys, as for the http check
    #balance:                           # instead of start, rollout and counts
      #by: health                       # or nodes: in proportion to the available nodes of each side's cloudspace
      #hold: 1m                         # a side that has recovered returns in three steps, this far apart

#alerts:                                # Alertmanager sends alerts to POST /api/v1/alerts, with a token of the role `alerts`
  #alertmanagers: ["http://192.0.2.41:9093"]   # queried before each step to confirm the alert; a URL in an alert is never used
  #headers_file: /etc/quorate/alertmanager.headers   # `Name: value` lines for these queries, such as Authorization
  #ca: /etc/quorate/tls/ca.pem   # and the other TLS keys, as for the http check
  #valid_for: 10m                       # a remediation that cannot start within this time after its alert is dropped
  #mode: dry_run                        # default mode: dry_run only reports, ask waits for approval, act runs the steps
  #at_once: 1                           # maximum number of runs that execute a step at the same time, across all nodes
  #most_nodes: 1                        # if alerts affect more nodes, the cause is not a single host and nothing is run
  #budget: {runs: 6, within: 24h}       # limit for all remediations together

#remediations:                          # automatic responses to confirmed alerts
  #shop-hangs:
    #matchers: [alertname=ShopDown, severity=~critical|page]   # as in Alertmanager's routes; all must match
    #node: pg1                          # target node, or "{LABEL}" for the node whose name or address is in that alert label
    #confirm: {web: 2}                  # checks that must be unhealthy, and from how many nodes; `there`: from the target node
    #only_while: [gateway]              # checks that must be healthy, such as the instances that serve in the meantime
    #steps:                             # in order of escalation; a step runs only if the previous one did not help
      #- restart: {container: shop, host: "unix:///var/run/docker.sock"}
      #- restart: {unit: shop.service}
      #- command: {run: [/usr/local/bin/drop-old-dumps, --keep, "3"], timeout: 2m}   # no shell; alert labels are never passed
      #- switchover: pg-main            # switch the group over if the target node is its leader
      #- webhook:                       # sent by another node
          #url: "https://power.example.test/cycle/{node}"
          #method: POST
          #headers_file: /etc/quorate/power.headers
          #ca: /etc/quorate/tls/ca.pem   # and the other TLS keys, as for the http check
    #settle: 1m                         # time to wait after a step before the checks are evaluated again
    #cooldown: 15m                      # minimum time until the next run on this node; doubles after each unsuccessful run
    #budget: {runs: 3, within: 24h}     # limit per node
    #mode: act

#notifications:                         # notification channels (docs/notifications.md); test them with `quorate notify test`
  #ops:
    #webhook:                           # one JSON request per notification; Slack and Mattermost accept the format
      #url: "https://hooks.example.test/services/T0/B0/secret"   # treated as a secret; can contain {node}
      #url_file: /etc/quorate/ops.url   # or a file that contains the URL
      #headers_file: /etc/quorate/ops.headers   # `Name: value` lines
      #ca: /etc/quorate/tls/ca.pem   # and the other TLS keys, as for the http check
    #proxy: http://proxy.example.test:3128   # HTTP proxy for this channel; can contain USER:PASSWORD@
    #events: [group.*, leader.changed, check.changed, job.failed]   # docs/notifications.md lists the default
    #after: 10s                         # report a write outage after this long, and other conditions after six times as long
    #severity: info                     # the lowest severity to notify about: critical, warning or info
    #labels: {team: shop}               # notify only about checks with all these labels; a list allows any of its values
    #repeat: 4h                         # interval between reminders while a condition lasts
    #at_most: {messages: 20, within: 1h}   # rate limit per node; notifications over it are combined into one
  #mail:
    #urls_file: /etc/quorate/mail.urls  # instead of a webhook: Apprise URLs, one per line (the extra notify)
  #pulse:
    #webhook: {url: "https://watch.example.test/ping/{node}"}
    #every: 1m                          # heartbeat interval, for a dead man's switch that alerts when quorate is down
