# The stage runner of .ci/run and .ci/long. A script sources it, defines its stages, and ends with `run_stages "$@"`.
set -u
cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit 1
export PYTHONUNBUFFERED=1 COLUMNS=120
# The stage `install` provides every tool but the toolchains, so a skipped test means that something is missing.
export PYTEST_ADDOPTS="--no-skips --costs=10 ${PYTEST_ADDOPTS:-}"
# Tests start hundreds of node processes. Without its bytecode, each would compile the whole project again.
unset PYTHONDONTWRITEBYTECODE

HANG_MINUTES=45
# A stage beside the others gets hardly any CPU time until they have ended.
BESIDE_HANG_MINUTES=70
NAMES=()
declare -A COMMANDS=() NICENESS=() MINUTES=()

stage() { # NAME COMMAND...
  NAMES+=("$1")
  COMMANDS[$1]="${*:2}"
  MINUTES[$1]=$HANG_MINUTES
}

beside() { # NAME COMMAND...: runs at the lowest priority, beside the later stages. Its output follows theirs.
  stage "$@"
  NICENESS[$1]=19
  MINUTES[$1]=$BESIDE_HANG_MINUTES
}

install_programs() { # PROGRAM=DEBIAN_PACKAGE...; the path of a file may stand for a program.
  local missing=() each
  for each in "$@"; do
    command -v "${each%=*}" > /dev/null || [[ $each == /* && -e ${each%=*} ]] || missing+=("${each#*=}")
  done
  [ "${#missing[@]}" -eq 0 ] && return 0
  echo "installing ${missing[*]}"
  apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}" > /dev/null
}

# The toolchains must already be installed, because Debian's are too old. docs/internals/testing.md names their versions.
install_all() { # MORE_PROGRAMS...; the Python packages are installed meanwhile.
  install_programs thrift=thrift-compiler chromium=chromium influx=influxdb-client promtool=prometheus \
    curl=curl mosquitto_passwd=mosquitto psql=postgresql-client \
    systemd-analyze=systemd strace=strace nginx=nginx-light "$@" &
  local programs=$! status=0
  # Each target installs its further extras itself. With all of them here, a missing one would go unnoticed.
  make .venv/.has-test || status=1
  wait "$programs" && return "$status"
}
export -f install_programs install_all

tests_in() { # LOG OUTCOME: the sum over the summary lines of pytest.
  grep -E '^=+ .* in [0-9.]+s' "$1" | grep -oE "[0-9]+ ($2)" | awk '{ sum += $1 } END { print sum + 0 }'
}

cpu_seconds_of() { # NAME: adds up the output of `times`. It lacks processes that nobody waits for, such as detached nodes.
  tr ', ' '.\n' < "$LOGS/$1.times" | LC_ALL=C awk -F m '{ sum += 60 * $1 + $2 } END { printf "%.0f", sum }'
}

require_stages() { # NAME...
  local name
  for name in "$@"; do
    [ -n "${COMMANDS[$name]:-}" ] || { echo "there is no stage $name; there are: ${NAMES[*]}" >&2; exit 2; }
  done
}

# A script may replace these two.
stage_begins() { :; } # NAME
stage_ended() { :; }  # NAME RESULT SECONDS LOG

declare -A RUNNING=() BEGUN_AT=()
PASSED=0 FAILED=0 CPU_SECONDS=0 FAILURES=() TIMES=()

start_stage() { # NAME
  stage_begins "$1"
  BEGUN_AT[$1]=$EPOCHSECONDS
  : > "$LOGS/$1"
  : > "$LOGS/$1.times"
  local script="trap 'times > \"\$1\"' EXIT; ${COMMANDS[$1]}"
  # With a pipe, the stage would also wait for processes that it left behind.
  timeout --kill-after=30 "${MINUTES[$1]}m" nice -n "${NICENESS[$1]:-0}" bash -c "$script" "$1" "$LOGS/$1.times" \
    < /dev/null > "$LOGS/$1" 2>&1 &
  RUNNING[$1]=$!
}

finish_stage() { # NAME: shows its output until it ends. A stage without pytest counts as one test.
  local name=$1 follower status result seconds cpu_seconds good bad ended_at=""
  # A stage that has ended beside the others did so with its last output.
  [ -z "${NICENESS[$name]:-}" ] || kill -0 "${RUNNING[$name]}" 2> /dev/null || ended_at=$(stat -c %Y "$LOGS/$name")
  printf '\n==== %s: %s\n' "$name" "${COMMANDS[$name]}"
  tail -n +1 -f -s 0.2 --pid="${RUNNING[$name]}" "$LOGS/$name" &
  follower=$!
  wait "${RUNNING[$name]}"
  status=$?
  unset "RUNNING[$name]"
  wait "$follower"
  seconds=$((${ended_at:-$EPOCHSECONDS} - BEGUN_AT[$name]))
  cpu_seconds=$(cpu_seconds_of "$name")
  CPU_SECONDS=$((CPU_SECONDS + cpu_seconds))
  echo "$name took $seconds s, and $cpu_seconds s of CPU time"
  [ "$status" -eq 124 ] && echo "stopped after ${MINUTES[$name]} minutes"
  good=$(tests_in "$LOGS/$name" passed)
  bad=$(tests_in "$LOGS/$name" 'failed|error')
  if [ "$status" -eq 0 ]; then
    result=passed PASSED=$((PASSED + (good > 0 ? good : 1)))
  else
    result=FAILED PASSED=$((PASSED + good)) FAILED=$((FAILED + (bad > 0 ? bad : 1))) FAILURES+=("$name")
  fi
  TIMES+=("$(printf '%5d s  %5d s CPU  %-12s %s' "$seconds" "$cpu_seconds" "$name" "$result${NICENESS[$name]:+, beside the others}")")
  stage_ended "$name" "$result" "$seconds" "$LOGS/$name"
}

# Runs the named stages, or all, and goes on after a failure.
run_stages() {
  local name unfinished=()
  require_stages "$@"
  [ $# -gt 0 ] || set -- "${NAMES[@]}"
  LOGS="$(mktemp -d)"
  trap 'rm -rf "$LOGS"' EXIT
  trap 'kill "${RUNNING[@]}" 2> /dev/null; exit 130' INT TERM

  for name in "$@"; do
    start_stage "$name"
    if [ -n "${NICENESS[$name]:-}" ]; then unfinished+=("$name"); else finish_stage "$name"; fi
  done
  for name in "${unfinished[@]}"; do
    finish_stage "$name"
  done

  for name in "${FAILURES[@]}"; do
    printf '\n==== %s failed\n' "$name"
    { grep -E '^(FAILED|ERROR|E  )' "$LOGS/$name" || tail -n 20 "$LOGS/$name"; } | cut -c1-300 | tail -n 40
  done
  printf '\n==== times\n'
  printf '%s\n' "${TIMES[@]}"
  printf '%5d s  %5d s CPU  in all\n' "$SECONDS" "$CPU_SECONDS"
  echo "$PASSED passed, $FAILED failed"
  [ "$FAILED" -eq 0 ] && [ "$PASSED" -gt 0 ]
}
