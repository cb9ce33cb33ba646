#!/usr/bin/env bash
# Stands in for `ssh root@127.0.0.1:PORT COMMAND`, and opens no connection. The machine is the folder
# $MACHINES/PORT, which has the directories of Ferry.
set -euo pipefail

machine="${MACHINES:?}/${1##*:}"
[ -d "$machine" ] || { echo "there is no machine $1" >&2; exit 255; }
shift
command="$*"
command="${command//\/var\/lib\/ferry/$machine/var/lib/ferry}"
command="${command//\/etc\/ferry/$machine/etc/ferry}"

# The settings of the operator stay on the operator's machine.
unset "${!FERRY_@}"
export FERRY_DATA_DIR="$machine/var/lib/ferry"

# Like systemd, returns from a start at once, and from a stop when the process has ended.
systemctl() {
    case "$*" in
    "start ferry")
        flock --no-fork "$machine/running" ferry serve --config "$machine/etc/ferry/ferry.toml" \
            </dev/null >>"$machine/journal" 2>&1 &
        echo $! >"$machine/pid"
        ;;
    "stop ferry" | "kill --signal KILL ferry")
        [ -e "$machine/pid" ] || return 0
        kill -s "${3:-TERM}" "$(cat "$machine/pid")"
        flock "$machine/running" rm "$machine/pid"
        ;;
    *) return 1 ;;
    esac
}

# There is no user ferry.
chown() { :; }

eval "$command" 2>&1 | sed "s|$machine||g"
