# Keeps the pod's label coterie/leader up to date, by which the leader Service selects it.
# shellcheck shell=sh

# As PID 1, the shell would ignore the signal. It never exits otherwise, because that would make the node's pod unready.
trap 'exit 0' TERM
labelled=unknown
while :; do
    leads=false
    if curl --silent --fail --max-time 2 --noproxy '*' --output /dev/null http://127.0.0.1:9121/health/leader; then
        leads=true
    fi
    if [ "$leads" != "$labelled" ]; then
        # A request that times out may still take effect.
        labelled=unknown
        if kubernetes "/api/v1/namespaces/$NAMESPACE/pods/$POD_NAME" --fail --output /dev/null --request PATCH \
            --header 'Content-Type: application/merge-patch+json' \
            --data "{\"metadata\":{\"labels\":{\"coterie/leader\":\"$leads\"}}}"; then
            labelled=$leads
            echo "coterie/leader=$leads"
        fi
    fi
    sleep 2 &
    wait $!
done
