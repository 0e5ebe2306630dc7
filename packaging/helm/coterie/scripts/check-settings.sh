# Has the server check the settings in the arguments, unless there is no cluster yet that they could harm.
# shellcheck shell=sh

if [ -z "${INSTALLED_SIZE-}" ]; then
    echo "The release is not installed yet."
    exit 0
fi
# Kubernetes leaves the reference to a missing variable as it is.
case ${COTERIE_USER-} in
*'(METRICS_PASSWORD)'*)
    echo "The Secret lacks the key metrics-password, which serviceMonitor.enabled needs." >&2
    exit 1
    ;;
esac
exec coterie --check-config "$@"
