#!/bin/sh
# Usage: sh deploy.sh IMAGE. Needs jq.
set -eu
quorate() { docker compose exec -T quorate quorate "$@"; }

side=$(quorate traffic shop --output json | jq -er .idle) || { echo "no side is idle; see: quorate traffic shop" >&2; exit 1; }
touch .env && sed -i "/^${side}_image=/d" .env && echo "${side}_image=$1" >> .env
docker compose up -d --no-deps "$side"
quorate rollout shop --to "$side" --reason "$1"
