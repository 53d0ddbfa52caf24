# Sets up one host of the tour: `sh install.sh STAGE`. stack.py has put the files in /mnt, which the hosts share.
set -eu
[ -e /etc/lab-host ] || { echo "only for a host of the lab" >&2; exit 1; }
name=$(hostname -s)
settings=/etc/postgresql/15/main
example=/usr/share/doc/quorate/config/examples/full-stack
cd /tmp

unit() {
    printf '[Service]\nExecStart=%s\nRestart=always\n[Install]\nWantedBy=multi-user.target\n' "$2" > "/etc/systemd/system/$1.service"
}

# On every host: the package, and the settings of the servers.
servers() {
    dpkg -i /mnt/quorate_*.deb
    install -D -m 644 -t /etc/systemd/system/quorate-.service.d $example/user.conf

    echo manual > $settings/start.conf
    echo "listen_addresses = '*'" > $settings/conf.d/quorate.conf
    echo 'host shop shop 192.0.2.0/24 scram-sha-256' >> $settings/pg_hba.conf
    printf 'admins root postgres\nadmins postgres postgres\n' >> $settings/pg_ident.conf
    sed -i -E 's/^local +all +postgres +peer/& map=admins/' $settings/pg_hba.conf
    if [ "$name" = node1 ]; then
        pg_ctlcluster 15 main restart
    else
        pg_ctlcluster 15 main stop
        rm -r /var/lib/postgresql/15/main
    fi

    password=$(cat /mnt/secrets/redis.password)
    printf 'bind 0.0.0.0\nrequirepass %s\nmasterauth %s\n' "$password" "$password" >> /etc/redis/redis.conf

    install -D -m 644 /mnt/shop.py /opt/shop/shop.py
    unit shop '/opt/quorate/bin/python3 /opt/shop/shop.py'
    if [ "$name" != node3 ]; then
        install -D -m 644 -t /etc/traefik $example/traefik.yml $example/routes.yml
        unit traefik /mnt/traefik
    fi
}

# On node1: quorate's roles and secrets, and the shop's database. The example then replaces the file that init has written.
primary() {
    quorate init --yes --apply --member node2=192.0.2.12 --member node3=192.0.2.13 --consul-config /etc/quorate/consul.hcl
    cp $example/quorate.yaml /mnt/secrets/* /etc/quorate
    runuser -u postgres -- psql -v ON_ERROR_STOP=1 <<END
CREATE ROLE shop LOGIN PASSWORD '$(cat /etc/quorate/shop.password)';
CREATE DATABASE shop OWNER shop;
\\connect shop
SET ROLE shop;
CREATE TABLE orders (id bigint PRIMARY KEY);
$(cat /mnt/probe.sql)
END
    tar -C /etc -cf /mnt/etc.tar quorate postgresql/15/main/pg_hba.conf
}

# On every host.
start() {
    tar -C /etc -xf /mnt/etc.tar
    cp /etc/quorate/consul.hcl /etc/consul.d
    systemctl daemon-reload
    systemctl enable --now --no-block consul shop quorate-watchdog quorate-agent
    [ "$name" = node3 ] || systemctl enable --now traefik
}

"$@"
