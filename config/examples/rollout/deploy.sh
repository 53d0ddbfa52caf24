#!/bin/sh
# Usage: sh deploy.sh IMAGE. Needs jq and flock.
set -eu
# A second deployment waits here. Otherwise it could replace the side that the first is rolling out.
exec 9>> .deploy.lock
flock 9
quorate() { docker compose exec -T quorate quorate "$@"; }

status=$(quorate traffic shop --output json)
side=$(printf '%s' "$status" | jq -r '.idle // empty')
[ -n "$side" ] || { echo "no side is idle:" >&2; quorate traffic shop >&2; exit 1; }
touch .env && sed -i "/^${side}_image=/d" .env && echo "${side}_image=$1" >> .env
docker compose up -d --no-deps "$side"
quorate rollout shop --to "$side" --reason "$1"
