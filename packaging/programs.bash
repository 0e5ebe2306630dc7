# Shared by the scripts that package built programs, which may be for another processor than this machine's.

# machine_of PROGRAM: prints its processor as `uname -m` does.
machine_of() {
    case $(LC_ALL=C readelf --file-header "$1") in
    *X86-64*) echo x86_64 ;;
    *AArch64*) echo aarch64 ;;
    *) echo "$1 is neither for x86-64 nor for ARM64." >&2 && return 1 ;;
    esac
}

# architecture_of PROGRAM: prints its processor as Debian and container images name it.
architecture_of() {
    local machine
    machine=$(machine_of "$1") || return
    if [[ $machine == x86_64 ]]; then echo amd64; else echo arm64; fi
}

# glibc_of PROGRAM...: prints the oldest version of glibc with which all of them start.
glibc_of() {
    LC_ALL=C readelf --version-info "$@" | grep -oP 'Name: GLIBC_\K[0-9.]+' | sort --version-sort | tail -n 1
}

# install_stripped PROGRAM DIRECTORY
install_stripped() {
    local machine strip=strip
    machine=$(machine_of "$1") || return
    [[ $machine == "$(uname -m)" ]] || strip=${machine/_/-}-linux-gnu-strip
    install -D --strip --strip-program "$strip" -t "$2" "$1"
}

# make_runnable PROGRAMS DIRECTORY: fills the directory with commands that run both programs here, if need be in QEMU.
make_runnable() {
    local machine emulator=() name
    machine=$(machine_of "$1/coterie") || return
    [[ $machine == "$(uname -m)" ]] || emulator=("qemu-$machine" -L "/usr/$machine-linux-gnu")
    mkdir -p "$2"
    for name in coterie coterie-ctl; do
        printf '#!/usr/bin/env bash\nexec%s "$@"\n' "$(printf ' %q' "${emulator[@]}" "$(realpath "$1/$name")")" >"$2/$name"
        chmod +x "$2/$name"
    done
}

# Prints the licenses of the libraries that the programs contain, as these require it. Must run in the checkout.
third_party_licenses() {
    local used name version license manifest file
    used=$(cargo tree --quiet --locked --package coterie --package coterie-ctl --edges normal,build --prefix none --format '{p}') || return
    cargo metadata --quiet --locked --format-version 1 --filter-platform "$(rustc --print host-tuple)" |
        jq --raw-output --arg used "$used" '
            ($used | split("\n") | map(split(" ")[:2])) as $used
            | .packages[] | select(.source and ([.name, "v" + .version] | IN($used[])))
            | [.name, .version, .license // "see below", .manifest_path] | @tsv' |
        while IFS=$'\t' read -r name version license manifest; do
            printf '\n======== %s %s: %s\n' "$name" "$version" "$license"
            # Bundled C libraries have their files one level down.
            find "${manifest%/*}" -maxdepth 2 -type f -regextype egrep -iregex '.*/(licen[sc]e|copying|copyright|notice)[^/]*' |
                sort | while read -r file; do printf '\n' && cat "$file"; done
            [[ $name != lua-src ]] || sed -n '/^\* Copyright/,/^\*\*\*/p' "${manifest%/*}"/lua-5.1.*/lua.h
        done
}
