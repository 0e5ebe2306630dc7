# Shared by tests/run, tests/soak and .ci/run: timed steps, and the installation of tools.

times=()
# The process groups of the functions that run meanwhile, by their names.
declare -A background=()

# step NAME COMMAND...: runs a command, and notes how long it has taken. All times are printed when the script ends.
step() {
    local name=$1 began=$SECONDS
    shift
    printf '\n=== %s\n' "$name"
    trap end_steps EXIT
    times+=(" FAILED  $name")
    "$@"
    times[-1]=$(printf '%5d s  %s' $((SECONDS - began)) "$name")
}

end_steps() {
    local name
    for name in "${!background[@]}"; do
        as_root kill -- "-${background[$name]}" 2>/dev/null || true
        times+=("stopped  the steps in $target/tmp/$name.log")
    done
    printf '\n'
    printf '%s\n' "${times[@]}"
    printf '%5d s  in all\n' "$SECONDS"
}

with_niceness() {
    renice -n "$1" -p $BASHPID >/dev/null
    times=() background=() SECONDS=0
    "$2"
}

# meanwhile NICENESS FUNCTION: runs its steps beside the following ones.
meanwhile() {
    local log=$target/tmp/$2.log
    printf '\n=== meanwhile: %s, with output in %s\n' "$2" "$log"
    mkdir -p "$target/tmp"
    # In a process group of its own, all of it can be ended when another step fails.
    set -m
    with_niceness "$@" </dev/null &>"$log" &
    background[$2]=$!
    set +m
}

# finish FUNCTION: waits for one that runs meanwhile, and shows its output.
finish() {
    local job=${background[$1]}
    tail --lines +1 --follow --pid "$job" "$target/tmp/$1.log"
    unset "background[$1]"
    wait "$job"
}

# check_filters RESULTS ARGUMENT...: fails unless each filter after `--` is in the results of the tests.
check_filters() {
    local results=$1
    shift
    [[ -n $results ]] || fail "No test has run with: $*"
    while (($#)) && [[ $1 != -- ]]; do shift; done
    while (($#)); do
        case $1 in
        --skip | --test-threads | --color) shift ;;
        -*) ;;
        *) [[ $results == *"$1"* ]] || fail "No test has run for the filter $1" ;;
        esac
        shift
    done
}

# with_panics_last COMMAND...: repeats the panics of tests at the end, since the logs of their servers would bury them.
with_panics_last() {
    local line left=0 panics=()
    "$@" | {
        while IFS= read -r line; do
            printf '%s\n' "$line"
            [[ $line != "thread "*" panicked at "* ]] || left=4
            ((left-- <= 0)) || panics+=("$line")
            [[ $line != "test result: FAILED"* ]] || printf '%s\n' "${panics[@]}"
        done
    }
}

# some_tests ARGUMENT...: runs `cargo test`, and fails if one of its filters selects nothing, as after a renaming.
some_tests() {
    local line results=
    with_panics_last cargo test --workspace "$@" | {
        while IFS= read -r line; do
            printf '%s\n' "$line"
            [[ $line != *"test "*" ... "* || $line == *" ... ignored"* ]] || results+=$line
        done
        check_filters "$results" "$@"
    }
}

fail() {
    printf '%s\n' "$*" >&2
    exit 1
}

as_root() {
    if ((EUID == 0)); then "$@"; else sudo --preserve-env env "PATH=$PATH" "$@"; fi
}

# Debian keeps mkfs and losetup there, outside the PATH of ordinary users.
PATH=$PATH:/usr/sbin:/sbin

has() {
    case $1 in
    venv) python3 -c 'import ensurepip, venv' 2>/dev/null ;;
    /*) [[ -e $1 ]] ;;
    *) command -v "$1" >/dev/null ;;
    esac
}

# need PROGRAM[:PACKAGE]...: installs missing programs on Debian and Ubuntu. Elsewhere it names them and fails.
need() {
    local tool absent=() packages=()
    for tool; do
        has "${tool%:*}" || { absent+=("${tool%:*}") && packages+=("${tool#*:}"); }
    done
    ((${#absent[@]})) || return 0
    local missing="These programs are missing: ${absent[*]}. Their Debian packages are: ${packages[*]}."
    { has apt-get && as_root true; } || fail "$missing"
    as_root apt-get update
    as_root env DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends "${packages[@]}" || fail "$missing"
    if [[ " ${packages[*]} " == *" redis-server "* ]]; then
        # The package starts a service, which nobody asked for.
        as_root service redis-server stop || true
    fi
}

# Cargo's directory for builds. The tools that tests install are in its folder tmp.
target=$(cargo metadata --no-deps --format-version 1 | sed 's/.*"target_directory":"\([^"]*\)".*/\1/')

# from_conda NAME PACKAGE...: installs packages of conda-forge in the folder tmp/NAME, unless they are there.
from_conda() {
    local prefix=$target/tmp/$1
    [[ $(cat "$prefix/installed" 2>/dev/null) != "${*:2}" ]] || return 0
    has micromamba || fail "micromamba is missing, which installs ${*:2}: see https://mamba.readthedocs.io."
    rm -rf "$prefix"
    micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge "${@:2}"
    echo "${*:2}" >"$prefix/installed"
}

# Puts cargo-zigbuild on the PATH. Zig compiles and links C for other processors, for macOS and for older versions of glibc.
need_zig() {
    local tools=$target/tmp/zig
    [[ -x $tools/bin/pip ]] || python3 -m venv "$tools"
    "$tools/bin/pip" install --quiet --disable-pip-version-check cargo-zigbuild==0.25.1 ziglang==0.17.1
    PATH=$tools/bin:$PATH
}
