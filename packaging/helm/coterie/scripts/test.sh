# Checks that the cluster is healthy and has all its nodes, and that a key can be written and read through the Service.
# shellcheck shell=sh
set -eu

# After an installation or upgrade, replicas may still be catching up.
for _ in $(seq 60); do
    if coterie-ctl cluster status >/dev/null 2>&1; then break; fi
    sleep 1
done
coterie-ctl cluster status
nodes=$(coterie-ctl cluster nodes --json | grep -o '"id"' | wc -l)
if [ "$nodes" -ne "$REPLICAS" ]; then
    echo "The cluster has $nodes nodes instead of $REPLICAS." >&2
    exit 1
fi
key=helm-test:$(cat /proc/sys/kernel/random/uuid)
coterie-ctl set --ttl 60 "$key" written
[ "$(coterie-ctl get "$key")" = written ]
coterie-ctl del "$key"
