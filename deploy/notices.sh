#!/bin/sh
# notices.sh OUTPUT: writes the licence notices of the code that is linked into kvnode and kvctl to
# the directory OUTPUT. It takes licence files from any depth of a crate, because bundled C code has
# notices of its own.
set -eu
export LC_ALL=C

fail() {
    echo "notices.sh: $1" >&2
    exit 1
}

[ $# = 1 ] || fail "usage: notices.sh OUTPUT"
mkdir -p "$1"
output=$(realpath "$1")
cd "$(dirname "$0")/.."
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT

tree() {
    cargo tree --locked --package kvnode --package kvctl --prefix none --format '{p} {l}' "$@"
}
tree --edges normal,no-proc-macro >"$work/tree"
# A build dependency named *-src holds C code, which a build script links.
tree --edges normal,build | grep '^[^ ]*-src ' >>"$work/tree"
# Our own crates are followed by their path, and repeated ones by (*).
sed '/^$/d; / (\//d; s/ (\*)$//' "$work/tree" | sort -u >"$work/crates"
cargo metadata --locked --format-version 1 --filter-platform "$(rustc --print host-tuple)" |
    grep -o '"manifest_path":"[^"]*' | cut -d '"' -f 4 >"$work/manifests"

# notice TITLE: prints its input, or the title under which that text has been printed.
notice() {
    cat >"$work/text"
    [ -s "$work/text" ] || fail "the notice $1 is empty; look for it in the crate's source"
    printed=$work/$(sha256sum <"$work/text" | cut -c -64)
    printf '\n--- %s\n\n' "$1"
    if [ -e "$printed" ]; then
        cat "$printed"
    else
        cat "$work/text"
        echo "The same text as $1." >"$printed"
    fi
}

while read -r name version licence; do
    crate=$name-${version#v}
    manifest=$(grep -F "/$crate/Cargo.toml" "$work/manifests" ||
        grep -F "/$name/Cargo.toml" "$work/manifests") || fail "Cargo has no source of $crate"
    source=${manifest%/*}
    printf '\n=== %s %s: %s\n' "$name" "$version" "$licence"
    find "$source" -type f ! -name '*.rs' -printf '%P\n' |
        grep -iE '(^|/)((un)?licen[cs]e|copying|copyright|notice|authors)' | sort >"$work/files"
    while read -r file; do
        notice "$crate/$file" <"$source/$file"
    done <"$work/files"
    if ! grep -qv / "$work/files"; then
        case $licence in
        MIT | */MIT | "MIT OR "* | *" OR MIT") ;;
        *) fail "$crate has no licence file; add the text of $licence to this script" ;;
        esac
        printf '\nThe crate has no licence file of its own. Its manifest says:\n'
        awk '/^authors = /, /\]$/; /^repository = /' "$manifest"
        sed -n '/^Permission/,$p' LICENSE-MIT | notice "$crate, MIT licence"
    fi
    if [ "$name" = lua-src ]; then
        sed -n '/^\* Copyright/,/\*\/$/p' "$source"/lua-5.1.*/lua.h | notice "$crate, lua.h"
    fi
done <"$work/crates" >"$output/third-party"

library=$(rustc --print sysroot)/share/doc/rust/COPYRIGHT-library.html
install -m 644 "$library" "$output/rust-library.html" ||
    echo "notices.sh: warning: add the notices of Rust's standard library, or build with rustup" >&2
