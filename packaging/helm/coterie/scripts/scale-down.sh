# Drains and removes the nodes that a lower replicaCount leaves out, and deletes their volume claims. It can be repeated.
# shellcheck shell=sh

current=$(pod_count)
# An upgrade that repairs a broken cluster must not depend on that cluster.
if [ "$current" -le "$REPLICAS" ]; then
    echo "No node leaves."
    exit 0
fi
leaving=$(seq "$REPLICAS" $((current - 1)))

address() {
    echo "$NAME-$1.$DOMAIN:6379"
}

# A node that leaves stops answering once it is removed, so the commands go to one that stays.
members=
for ordinal in $(seq 0 $((REPLICAS - 1))); do
    COTERIE_CTL_ADDRESS=$(address "$ordinal")
    export COTERIE_CTL_ADDRESS
    if members=$(coterie-ctl cluster nodes --json); then break; fi
done
[ -n "$members" ] || fail "None of the nodes that stay answers, so nothing was changed."

# each_member ARGUMENT...: runs a command of coterie-ctl for each leaving node that an earlier run has not removed.
each_member() {
    for ordinal in $leaving; do
        case $members in
        *"\"$(address "$ordinal")\""*) coterie-ctl "$@" "$(address "$ordinal")" ;;
        esac
    done
}

# All are marked first, so that no data moves to a node that leaves too.
each_member node drain --no-wait
each_member node drain
each_member node remove

# If the members have other names than expected, none was drained above, and their volumes are still needed.
members=$(coterie-ctl cluster nodes --json)
for ordinal in $(seq 0 $((REPLICAS - 1))); do
    members=$(printf '%s\n' "$members" | sed "s/{[^{}]*\"$(address "$ordinal")\"[^{}]*}//g")
done
case $members in
*'"id"'*) fail "These members are not among the first $REPLICAS pods, so no volume was deleted. Remove them first: $members" ;;
esac

# A removed node's data would keep its pod from joining again. Kubernetes deletes a claim only once its pod is gone.
for ordinal in $leaving; do
    delete persistentvolumeclaims "data-$NAME-$ordinal"
done
