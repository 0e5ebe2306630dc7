# shellcheck shell=bash
# Completes flags and subcommands of coterie and coterie-ctl from their help, so that it can't fall behind.

_coterie() {
    local command=("$1") word known
    # Only words that the help lists as subcommands are passed on: nothing that was typed is executed.
    for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
        if [[ $word != help ]] && _coterie_subcommands "${command[@]}" | grep --quiet --line-regexp --fixed-strings -- "$word"; then
            command+=("$word")
        fi
    done
    if [[ $2 == -* ]]; then
        known=$("${command[@]}" --help | sed -nE 's/^ {2,6}(-., )?(--[a-z0-9-]+).*/\2/p')
    else
        known=$(_coterie_subcommands "${command[@]}")
    fi
    mapfile -t COMPREPLY < <(compgen -W "$known" -- "$2")
}

_coterie_subcommands() {
    "$@" --help | sed -nE '/^Commands:/,/^$/s/^  ([a-z-]+) .*/\1/p'
}

complete -o default -F _coterie coterie coterie-ctl
