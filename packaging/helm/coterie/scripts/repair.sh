# Deletes the outdated pods of a cluster that is down. Kubernetes would replace only one, and no node becomes ready alone.
# shellcheck shell=sh

# Until Kubernetes has replaced the highest pod, it might create the others from the old template again.
while true; do
    pod=$(read_pod $((REPLICAS - 1)))
    is_outdated "$pod" || break
    sleep 1
done

outdated=
for ordinal in $(seq 0 $((REPLICAS - 1))); do
    pod=$(read_pod "$ordinal")
    if is_ready "$pod"; then
        echo "$NAME-$ordinal is ready, so the pods restart one at a time."
        exit 0
    fi
    if is_outdated "$pod"; then outdated="$outdated $NAME-$ordinal"; fi
done
for each in $outdated; do
    delete pods "$each"
done
