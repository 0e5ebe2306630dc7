# shellcheck shell=bash
# Completes the server's flags from its help. They have Redis' syntax, so clap can't generate this as for coterie-ctl.

_coterie() {
    [[ $2 == -* ]] || return 0
    mapfile -t COMPREPLY < <(compgen -W "$("$1" --help | sed -nE 's/^ {2,6}(-., )?(--[a-z0-9-]+).*/\2/p')" -- "$2")
}

complete -o default -F _coterie coterie
