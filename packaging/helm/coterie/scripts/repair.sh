# Deletes the outdated pods of a cluster that is down. Kubernetes may replace only one or none, and no node becomes ready alone.
# shellcheck shell=sh

# Until Kubernetes has seen the new template, it would create the pods from the old one again.
while true; do
    nodes=$(read_statefulset)
    generation=$(printf '%s\n' "$nodes" | sed -n 's/.*"generation":\([0-9]*\).*/\1/p')
    case $nodes in
    *"\"observedGeneration\":$generation"[!0-9]*) is_outdated "$nodes" || break ;;
    esac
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
