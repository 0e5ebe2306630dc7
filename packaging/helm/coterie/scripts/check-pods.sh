# Refuses an upgrade that would have two pods down at once.
# shellcheck shell=sh
#
# Kubernetes replaces pods from the highest down, and waits for each to be ready. It looks neither at the lower ones nor at
# the disruption budget. With the feature MaxUnavailableStatefulSet it does, and from 1.37 on replaces a pod that is down first.
# Only that feature sets maxUnavailable, but the field alone may be left from 1.35, in which it was turned off again.

nodes=$(read_statefulset)
case $MAY_WAIT$nodes in
true*'"maxUnavailable":1'[!0-9]*)
    echo "Kubernetes restarts no ready pod while another one is down."
    exit 0
    ;;
esac

current=$(pod_count)

# A failover or a short restart passes within this time.
for _ in $(seq 15); do
    down='' restarted=''
    for ordinal in $(seq 0 $((current - 1))); do
        pod=$(read_pod "$ordinal")
        if ! is_ready "$pod"; then
            down=${down:-$NAME-$ordinal}
        elif [ -n "$down" ] && is_outdated "$pod"; then
            restarted=$NAME-$ordinal
        fi
    done
    if [ -z "$restarted" ]; then
        echo "The upgrade restarts no ready pod while another one is down."
        exit 0
    fi
    sleep 1
done
fail "Nothing was changed, because $down is not ready, and restarting $restarted meanwhile could take the majority away." \
    "Repeat this once $down is ready. If only these values can repair it, accept the outage with upgrade.checkPods=false."
