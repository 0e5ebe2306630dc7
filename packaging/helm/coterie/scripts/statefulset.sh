# Reads and deletes objects of the release. The scripts of its Jobs begin with this.
# shellcheck shell=sh
set -eu
trap 'exit 1' TERM

fail() {
    echo "$*" >&2
    exit 1
}

# object PATH: prints an object as one line of JSON, or nothing if it does not exist.
object() {
    answer=$(kubernetes "$1?pretty=false" --write-out '%{http_code}') || fail "$1 can't be read."
    case $answer in
    *200) printf '%s' "${answer%200}" ;;
    *404) ;;
    *) fail "$1 can't be read: $answer" ;;
    esac
}

# delete RESOURCE NAME
delete() {
    status=$(kubernetes "/api/v1/namespaces/$NAMESPACE/$1/$2" --request DELETE --output /dev/null --write-out '%{http_code}')
    case $status in
    200 | 202 | 404) echo "$1/$2 is deleted." ;;
    *) fail "$1/$2 can't be deleted: HTTP status $status." ;;
    esac
}

# read_statefulset [/SUBRESOURCE]
read_statefulset() {
    object "/apis/apps/v1/namespaces/$NAMESPACE/statefulsets/$NAME${1-}"
}

# There are none if Argo CD runs the hook before the installation.
pod_count() {
    scale=$(read_statefulset /scale) || exit
    count=$(printf '%s\n' "$scale" | sed -n 's/.*"spec":{"replicas":\([0-9]*\).*/\1/p')
    echo "${count:-0}"
}

# read_pod ORDINAL
read_pod() {
    object "/api/v1/namespaces/$NAMESPACE/pods/$NAME-$1"
}

is_ready() {
    case $1 in *'"deletionTimestamp":"'*) return 1 ;; esac
    printf '%s\n' "$1" | grep -q '{"type":"Ready",[^{}]*"status":"True"'
}

is_outdated() {
    case $1 in *"\"coterie/checksum\":\"$CHECKSUM\""*) return 1 ;; esac
}
