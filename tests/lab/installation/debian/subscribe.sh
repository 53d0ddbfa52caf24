# Runs on a host of the lab before each start of an agent. Adds the channel with the URL $1 to a quorate.yaml that has a group.
file=/etc/quorate/quorate.yaml
grep -sq ^groups: $file && ! grep -qF "$1" $file || exit 0
grep -q ^notifications: $file || echo notifications: >> $file
sed -i "/^notifications:/a\\  pager: {webhook: {url: \"$1\"}}" $file
