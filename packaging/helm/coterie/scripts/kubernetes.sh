# Calls the Kubernetes API with the pod's service account. The chart puts this before each script that needs it.
# shellcheck shell=sh

# kubernetes PATH CURL_OPTION...
kubernetes() {
    path=$1
    shift
    # The token is read each time because it expires, and is piped so that no process list shows it.
    printf 'Authorization: Bearer %s\n' "$(cat /run/kubernetes/token)" |
        curl --silent --show-error --max-time 10 --noproxy '*' --cacert /run/kubernetes/ca.crt --header @- \
            "$@" "https://kubernetes.default.svc$path"
}
