# The part that .ci/run and .ci/run-long share. A step is a function that needs no other step before it.
set -euo pipefail
cd "$(dirname "$0")/.."

# Real input for some tests lies beside the checkout. Without it they make up their own.
if [ -d ../shared/data ]; then
  KVSIM_TEST_DATA=$(cd ../shared/data && pwd)
  export KVSIM_TEST_DATA
fi
export CARGO_TERM_COLOR=never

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
    time "step_${name//-/_}"
  done
}
