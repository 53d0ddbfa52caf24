# What a team has before quorate comes, on one Debian host of the lab: `sh before.sh network WHAT` on all, then `sh before.sh WHAT`.
set -eu
[ -e /etc/lab-host ] || { echo "only for a host of the lab" >&2; exit 1; }
name=$(hostname -s)
address=$(ip -4 -o addr show eth0 | sed -E 's|.* inet ([^/]+).*|\1|')
data=/var/lib/postgresql/15/main
settings=/etc/postgresql/15/main
cd /tmp

as_postgres() { runuser -u postgres -- "$@"; }
until_it() { until "$@" > /dev/null 2>&1; do sleep 0.5; done; }

network() {
    case $1 in postgres | sentinel) return ;; esac
    cat > /etc/consul.d/consul.hcl <<END
data_dir = "/opt/consul"
server = true
bootstrap_expect = 3
retry_join = ["192.0.2.11", "192.0.2.12", "192.0.2.13"]
bind_addr = "$address"
performance { raft_multiplier = 1 }
autopilot { cleanup_dead_servers = false }
END
    systemctl enable --now --no-block consul
}

postgres() {
    echo "listen_addresses = '*'" > $settings/conf.d/team.conf
    echo "host all shop 192.0.2.0/24 scram-sha-256" >> $settings/pg_hba.conf
    echo '"shop" "secret"' > /etc/pgbouncer/userlist.txt
    cp /usr/share/doc/quorate/config/examples/proxies/answers.yaml .
    echo manual > $settings/start.conf
    [ "$name" = pg1 ] || { pg_ctlcluster 15 main stop; rm -r $data; return; }
    pg_ctlcluster 15 main restart
    as_postgres psql -c "CREATE USER shop PASSWORD 'secret'"
}

patroni() {
    [ "$name" != edge1 ] || return 0
    pg_dropcluster --stop 15 main
    cat > /etc/patroni/config.yml <<END
scope: shop
name: $name
restapi: {listen: "$address:8008", connect_address: "$address:8008"}
consul: {host: "127.0.0.1:8500"}
bootstrap:
  dcs: {ttl: 20, loop_wait: 2, retry_timeout: 5, synchronous_mode: true, postgresql: {use_pg_rewind: true}}
  initdb: [data-checksums]
postgresql:
  listen: $address:5432
  connect_address: $address:5432
  data_dir: $data
  bin_dir: /usr/lib/postgresql/15/bin
  pgpass: /var/lib/postgresql/pgpass
  authentication:
    superuser: {username: postgres, password: secret}
    replication: {username: replicator, password: other}
  pg_hba: [local all all peer, host all all all md5, host replication replicator all md5]
END
    until_it consul kv put ready
    systemctl enable --now patroni
    until_it sh -c "patronictl -c /etc/patroni/config.yml list | grep -E '$name .*(Leader|Sync Standby).*running'"
}

repmgr() {
    [ "$name" != edge1 ] || return 0
    printf "listen_addresses = '*'\nshared_preload_libraries = repmgr\nwal_log_hints = on\n" > $settings/conf.d/team.conf
    printf 'host repmgr,replication repmgr 192.0.2.0/24 trust\n' >> $settings/pg_hba.conf
    cat > /etc/repmgr.conf <<END
node_id=${name#pg}
node_name='$name'
conninfo='host=$address user=repmgr dbname=repmgr connect_timeout=2'
data_directory='$data'
use_replication_slots=yes
failover=automatic
promote_command='repmgr standby promote'
follow_command='repmgr standby follow'
END
    if [ "$name" = pg1 ]; then
        pg_ctlcluster 15 main restart
        as_postgres psql -c "CREATE USER repmgr SUPERUSER" -c "CREATE DATABASE repmgr OWNER repmgr"
        as_postgres repmgr primary register
    else
        pg_ctlcluster 15 main stop
        rm -r $data
        as_postgres repmgr -h 192.0.2.11 -U repmgr -d repmgr standby clone --fast-checkpoint
        pg_ctlcluster 15 main start
        as_postgres repmgr standby register
    fi
    printf 'REPMGRD_ENABLED=yes\nREPMGRD_CONF=/etc/repmgr.conf\nREPMGRD_OPTS=--daemonize=false\n' > /etc/default/repmgrd
    systemctl enable repmgrd
    systemctl restart repmgrd
}

redis() {
    pg_dropcluster --stop 15 main
    printf 'bind 0.0.0.0\nrequirepass secret\nmasterauth secret\nrepl-diskless-sync-delay 0\n' >> /etc/redis/redis.conf
    [ "$name" = redis1 ] || echo "replicaof 192.0.2.11 6379" >> /etc/redis/redis.conf
    systemctl enable --now redis-server
    until_it sh -c "redis-cli -a secret set before kept; redis-cli -a secret get before | grep kept"
    (umask 077; echo secret > ~/redis.password)
}

sentinel_alone() {
    redis
    cat > /etc/redis/sentinel.conf <<END
sentinel monitor cache 192.0.2.11 6379 2
sentinel auth-pass cache secret
sentinel down-after-milliseconds cache 3000
sentinel failover-timeout cache 10000
END
    systemctl enable --now redis-sentinel
    [ "$name" = redis3 ] || return 0
    until_it sh -c "redis-cli -h 192.0.2.11 -p 26379 info sentinel | grep slaves=2,sentinels=3"
}

sentinel() {
    sentinel_alone
    cat > /etc/keepalived/keepalived.conf <<END
global_defs {
  script_user root
}
vrrp_script is_master {
  script "/bin/sh -c 'redis-cli -a secret role | grep -q master'"
}
vrrp_instance cache {
  interface eth0
  virtual_router_id 51
  virtual_ipaddress {
    192.0.2.100/24
  }
  track_script {
    is_master
  }
}
END
    systemctl enable --now keepalived
    [ "$name" = redis3 ] || return 0
    until_it redis-cli -h 192.0.2.100 ping
}

"$@"
