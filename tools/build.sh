#!/bin/sh
# Usage: build.sh PACKAGE [FLAG...]
#
# Runs go build, and shows its progress.
set -eu
GO=${GO:-go}
package=$1
shift

if ! command -v "$GO" >/dev/null; then
  echo "The command '$GO' was not found. Install Go 1.27 or later, and add it to PATH." >&2
  exit 1
fi

# The flag -v prints the import path of each package. All other lines are errors. A pipeline has the exit status of its
# last command, so the status of go build is passed on as the last line.
{ "$GO" build -v "$@" "$package" 2>&1 && printf '\nstatus 0\n' || printf '\nstatus %s\n' $?; } | {
  count=0
  while IFS= read -r line; do
    case $line in
    'status '*) exit "${line#status }" ;;
    '') ;;
    [[:upper:]]* | *[[:space:]:]*) printf '%s\n' "$line" >&2 ;;
    *)
      count=$((count + 1))
      [ $((count % 50)) != 0 ] || echo "  $count packages compiled"
      ;;
    esac
  done
  exit 1
}
