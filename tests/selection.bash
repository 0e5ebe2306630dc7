# Shared by tests/run and .ci/run, after steps.bash: which tests the quick tiers leave out.

# has_changed PATH...: tells whether these or what all tests use differ from the commit in COTERIE_TEST_PASSED, or there is none.
has_changed() {
    local path
    for path; do
        [[ -e $path ]] || fail "Tests are chosen by the path $path, which does not exist."
    done
    [[ ! -v COTERIE_TEST_PASSED ]] || ! git diff --quiet "$COTERIE_TEST_PASSED" -- Cargo.lock .cargo tests/harness "$@"
}

# list TIER [ARGUMENT...]: prints the names of tests.
list() {
    local targets=(--test "$1")
    [[ $1 != default && $1 != full ]] || targets=(--tests)
    cargo test --quiet --workspace "${targets[@]}" -- --list "${@:2}" | sed -n 's/: test$//p' | sort --unique
}

# entries_of TIER all|unchanged: prints the tier's entries in repetitions.txt, and in all or the unchanged groups of subjects.txt.
entries_of() {
    local words is_listed=true
    sed -n "s/^$1 //p" tests/repetitions.txt
    while read -ra words; do
        case ${words[0]:-} in
        "") is_listed=true ;;
        paths) if has_changed "${words[@]:1}" && [[ $2 == unchanged ]]; then is_listed=false; fi ;;
        "$1") ! $is_listed || echo "${words[1]}" ;;
        esac
    done <tests/subjects.txt
}

# tests_of ENTRIES: prints those of the tests on the input that the entries name. Fails if one of them names none.
tests_of() {
    ENTRIES=$1 awk '
        BEGIN { count = split(ENVIRON["ENTRIES"], entries, "\n") }
        {
            is_named = 0
            for (i = 1; i <= count; i++)
                if (entries[i] ~ /::$/ ? index($0, entries[i]) == 1 : $0 == entries[i]) is_named = is_used[i] = 1
            if (is_named) print
        }
        END {
            for (i = 1; i <= count; i++)
                if (!is_used[i]) { print "A list in tests/ names a test that does not exist: " entries[i] >"/dev/stderr"; failed = 1 }
            exit failed
        }'
}

# choose TIER all|quick|repetitions: sets `left_out` to the names of the tier's other tests, one in each line.
choose() {
    local all entries listed
    all=$(list "$1")
    entries=$(entries_of "$1" all)
    listed=$(tests_of "$entries" <<<"$all")
    case $2 in
    all) left_out= ;;
    quick)
        entries=$(entries_of "$1" unchanged)
        left_out=$(tests_of "$entries" <<<"$all")
        ;;
    repetitions) left_out=$(comm -23 - <(echo "$listed") <<<"$all") ;;
    esac
    echo "The $1 tier leaves out $(wc --words <<<"$left_out") tests."
}

# skip_left_out: sets `skips` to the arguments of a test program that leave those tests out.
skip_left_out() {
    mapfile -t skips < <(sed -n 's/^./--skip=&/p' <<<"$left_out")
}
