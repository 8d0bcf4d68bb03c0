#!/bin/sh
# Runs the memtable's tests, the concurrent ones included, under AddressSanitizer. It needs Linux,
# and works with a stable toolchain. Arguments go to the test program, such as `--skip NAME`.
set -eu
cd "$(dirname "$0")"

# Allows the -Z flag on a stable toolchain.
export RUSTC_BOOTSTRAP=1
export RUSTFLAGS=-Zsanitizer=address
root=$(dirname "$(cargo locate-project --workspace --message-format plain)")

# With --target, build scripts and macros are not instrumented. Without optimisation, every memory
# access in the source code is made and checked.
exec cargo test -p kvorum-lsm --lib \
    --target "$(rustc --print host-tuple)" \
    --target-dir "${CARGO_TARGET_DIR:-$root/target}/sanitize-address" \
    --config profile.dev.package.kvorum-lsm.opt-level=0 \
    -- memtable:: --include-ignored --skip measure_ "$@"
