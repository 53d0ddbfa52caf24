about: >-
  The only standby lacks a locale and an extension, and has another version of the C library. A switchover is refused, and only an
  operator promotes it. The finding then stays until the indexes are rebuilt. A library that both members lack is only a warning.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
workload: {every: 200ms}
before:
  - host: [h1, h2]
    shell: |
      mkdir "$LAB/locales.$QUORATE_NODE"
      for name in C en_US de_DE; do cp -a /usr/lib/locale/C.utf8 "$LAB/locales.$QUORATE_NODE/$name.utf8"; done
      mount --bind "$LAB/locales.$QUORATE_NODE" /usr/lib/locale
  - host: h2
    shell: |
      rm -r "$LAB/locales.h2/de_DE.utf8"
      libraries=$(realpath "$(dirname "$(command -v pg_ctl)")/../lib")
      cp -a "$libraries" "$LAB/libraries"
      mv "$LAB/libraries/pg_trgm.so" "$LAB"
      mount --bind "$LAB/libraries" "$libraries"
      libc=$(awk '/libc\.so/ {print $6; exit}' /proc/self/maps)
      version=$(getconf GNU_LIBC_VERSION | cut -d ' ' -f 2)
      perl -0pe "s/ \\Q$version\\E\\0/ 9.99\\0/" "$libc" > "$LAB/libc"
      chmod 755 "$LAB/libc"
      mount --bind "$LAB/libc" "$libc"
steps:
  - at: 0s
    host: h1
    shell: |
      sql "CREATE DATABASE template0"
      sql "CREATE DATABASE shop TEMPLATE template0 LOCALE 'en_US.utf8' ENCODING UTF8"
      sql "CREATE DATABASE german TEMPLATE template0 LOCALE 'de_DE.utf8' ENCODING UTF8"
      if is_postgres_before 15; then PGDATABASE=shop sql "SELECT pg_import_system_collations('pg_catalog')"; fi
      PGDATABASE=shop sql "CREATE EXTENSION pg_trgm; CREATE TABLE users (name text PRIMARY KEY)"
      sql "CREATE ROLE unused; ALTER ROLE unused SET session_preload_libraries = 'absent'"
      refused quorate switchover main --yes
      failures() { status "';'.join(sorted(f['severity'] + ' ' + f['node'] + ' ' + f['subject'] for f in findings if f['state'] == 'failed'))"; }
      on_h2="critical h2 9.99;critical h2 database german;critical h2 library pg_trgm"
      eventually prints "critical  ;$on_h2;warning h1 library absent;warning h2 library absent" failures  # the first: no candidate
      quorate status main
  - wait: 0s
    host: h2
    shell: |
      mv "$LAB/pg_trgm.so" "$LAB/libraries"
      cp -a "$LAB"/locales.h2/{C,de_DE}.utf8
      eventually prints False status "any(f['name'] == 'postgres_databases' and f['severity'] == 'critical' for f in findings)"
      refused quorate switchover main --yes
  - {wait: 0s, fault: host_down, host: h1}
  - wait: 0s
    host: h2
    shell: |
      eventually advises 'quorate failover main --to h2'
      quorate explain main | grep 'collation versions differ'
      obey "$ADVICE" --accept-data-loss
  - after: takeover
    host: h2
    shell: |
      eventually prints "['critical']" status "[f['severity'] for f in findings if 'shop.public.users_pkey' in f['sentence'] and not f['member']]"
      quorate status main
      PGDATABASE=shop sql "REINDEX INDEX users_pkey"
      if is_postgres_before 15; then
        PGDATABASE=shop sql 'ALTER COLLATION "en_US.utf8" REFRESH VERSION'
      else
        sql "ALTER DATABASE shop REFRESH COLLATION VERSION; ALTER DATABASE german REFRESH COLLATION VERSION"
      fi
      eventually prints False status "any(f['name'] == 'postgres_collations' for f in findings)"
until: 1s
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1}
