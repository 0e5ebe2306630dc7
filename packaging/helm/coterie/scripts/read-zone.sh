# Writes the zone of the pod's Kubernetes node to a configuration file for the server.
# shellcheck shell=sh
set -eu

node=$(kubernetes "/api/v1/nodes/$NODE_NAME?pretty=true" --fail)
zone=$(printf '%s\n' "$node" | sed -n 's|^ *"topology.kubernetes.io/zone": "\(.*\)",\{0,1\}$|\1|p')
if [ -z "$zone" ]; then
    echo "The node $NODE_NAME lacks the label topology.kubernetes.io/zone, which zones.readFromNode needs." >&2
    exit 1
fi
echo "zone = \"$zone\"" >/run/zone/coterie.toml
