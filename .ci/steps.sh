# The part that .ci/run and .ci/run-long share. A step is a function that needs no other step before it.
set -euo pipefail
cd "$(dirname "$0")/.."

export CARGO_TERM_COLOR=never

# In CI, a test that prints "skipped: REASON" fails its step, because it has checked nothing. These reasons, one per
# line, are allowed: CI runs as root, so it lacks an ordinary user's permissions.
allowed_skips='skipped: root can write to any directory'

# Real input for some tests may lie beside the checkout. Without it they make up their own, except for one.
if [ -d ../shared/data ]; then
  KVSIM_TEST_DATA=$(cd ../shared/data && pwd)
  export KVSIM_TEST_DATA
else
  allowed_skips+=$'\nskipped: KVSIM_TEST_DATA names no directory with recorded histories'
fi

run_step() {
  if [ -z "${CI-}" ]; then
    "$1"
    return
  fi
  mkdir -p target
  # Rust hides the output of a test that passes.
  RUST_TEST_NOCAPTURE=1 "$1" 2>&1 | tee "target/$1.log"
  if grep --text 'skipped: ' "target/$1.log" | grep --text --invert-match --fixed-strings "$allowed_skips" >&2; then
    printf 'CI must not skip this test\nhint: provide what it needs, or list a missing privilege in .ci/steps.sh\n' >&2
    return 1
  fi
}

# Runs the named steps in order, and says how long each took. An unknown name runs nothing.
run_steps() {
  local name TIMEFORMAT
  for name in "$@"; do
    if [[ " ${steps[*]} " != *" $name "* ]]; then
      printf 'there is no step %s\nhint: the steps are %s\n' "$name" "${steps[*]}" >&2
      exit 2
    fi
  done
  for name in "$@"; do
    printf '\n== %s\n' "$name"
    TIMEFORMAT="== $name took %0R s (CPU: %0U s user, %0S s system)"
    time run_step "step_${name//-/_}"
  done
}
