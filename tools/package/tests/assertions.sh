# shellcheck shell=bash
# Helpers for the checks of a release. tools/package/test gives each check these variables:
#   FILES     the folder that tools/release has written
#   SCRATCH   a temporary folder, with the unpacked archive of the program in `program`
#   VERSION, ARCHITECTURE
set -Eeuo pipefail
trap 'echo "${BASH_SOURCE[0]}:$LINENO: failed: $BASH_COMMAND" >&2' ERR

fail() {
    echo "$0: $*" >&2
    exit 1
}

passed() {
    printf '%s: %s (%d s)\n' "${0##*/}" "$*" "$SECONDS"
}

# equal ACTUAL EXPECTED
equal() {
    [ "$1" = "$2" ] || fail "line ${BASH_LINENO[0]}: got '$1', expected '$2'"
}

# prints PATTERN COMMAND...: the command succeeds, and a line of its output matches.
prints() {
    local output
    if output=$("${@:2}") && grep -Eq -- "$1" <<<"$output"; then return; fi
    echo "${*:2}: failed, or did not print '$1': $output" >&2
    return 1
}

# refuses PATTERN COMMAND...: the command fails, and a line of its output matches.
refuses() {
    local output
    if output=$("${@:2}" 2>&1); then fail "${*:2}: succeeded"; fi
    grep -Eq -- "$1" <<<"$output" || fail "${*:2}: did not print '$1': $output"
}

# await COMMAND...: waits until the command succeeds.
await() {
    local deadline=$((SECONDS + 90))
    until "$@" &>"$SCRATCH/await.log"; do
        [ "$SECONDS" -lt "$deadline" ] || fail "timeout: $*: $(<"$SCRATCH/await.log")"
        sleep 0.2
    done
}

get() {
    curl --silent --show-error --fail --max-time 30 --noproxy '*' "$@"
}

# stream_key FILE: the key in the text that `selvage serve` writes at its first start.
stream_key() {
    sed -n 's/^ *Stream key *//p' "$1"
}

# publish URL: FFmpeg publishes H.264 and AAC until `unpublish`.
publish() {
    ffmpeg -v error -nostdin -re -f lavfi -i testsrc=size=320x180:rate=25 -f lavfi -i sine -pix_fmt yuv420p \
        -c:v libx264 -preset ultrafast -tune zerolatency -g 25 -c:a aac -f flv "$1" &
    publisher=$!
}

unpublish() {
    kill "$publisher"
    # FFmpeg reports the signal in its exit status.
    wait "$publisher" || true
}

# plays URL PLAYER...: Chromium plays the page with each player of plays.mjs.
plays() {
    node tools/package/plays.mjs "$(command -v chromium)" "$@"
}
