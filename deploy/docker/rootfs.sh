#!/bin/sh
# rootfs.sh PROGRAMS OUTPUT: collects the files of the image, from kvnode and kvctl in the directory
# PROGRAMS and from this machine. OUTPUT/system becomes /, and OUTPUT/state becomes /var/lib.
set -eu

fail() {
    echo "rootfs.sh: $1" >&2
    exit 1
}

[ $# = 2 ] || fail "usage: rootfs.sh PROGRAMS OUTPUT"
programs=$1
system=$2/system
project=$(dirname "$0")/../..
roots=${SSL_CERT_FILE:-/etc/ssl/certs/ca-certificates.crt}
[ ! -e "$2" ] || fail "$2 exists; remove it first"
[ -f "$roots" ] || fail "$roots is missing; install ca-certificates, or set SSL_CERT_FILE"
for program in kvnode kvctl; do
    [ -x "$programs/$program" ] || fail "$programs has no $program; run cargo build --release"
done

umask 022
mkdir -p "$system/usr/bin" "$system/tmp" "$2/state/kvorum"
chmod 1777 "$system/tmp"

for program in kvnode kvctl; do
    strip -o "$system/usr/bin/$program" "$programs/$program"
    chmod 755 "$system/usr/bin/$program"
    # Since glibc 2.34, name resolution through files and DNS needs no further libraries.
    libraries=$(env -u LD_LIBRARY_PATH ldd "$programs/$program")
    case $libraries in *"not found"*) fail "$program lacks a library: $libraries" ;; esac
    loader=$(echo "$libraries" | awk '$1 ~ "^/" { print $1 }')
    install -D -m 755 "$loader" "$system$loader"
    # The image has no ld.so.cache, so a library from elsewhere, such as that of a compiler in /opt,
    # is only found beside libc.
    libc=$(echo "$libraries" | awk '$1 ~ /^libc\.so/ { print $3 }')
    for library in $(echo "$libraries" | awk '$2 == "=>" { print $3 }'); do
        install -D -m 755 -t "$system$(dirname "$libc")" "$library"
    done
done

install -D -m 644 "$roots" "$system/etc/ssl/certs/ca-certificates.crt"
install -D -m 644 -t "$system/usr/share/doc/kvorum" "$project"/LICENSE-*
"$project/deploy/notices.sh" "$system/usr/share/doc/kvorum"
# The notices of the libraries and CA roots, and the licences that they refer to.
for path in doc/libc6/copyright doc/libgcc-s1/copyright doc/ca-certificates/copyright \
    common-licenses; do
    mkdir -p "$(dirname "$system/usr/share/$path")"
    cp -RL "/usr/share/$path" "$system/usr/share/$path" ||
        echo "rootfs.sh: warning: the image lacks a licence notice; build it on Debian" >&2
done
echo 'kvorum:x:10001:10001:Kvorum node:/var/lib/kvorum:/sbin/nologin' >"$system/etc/passwd"
echo 'kvorum:x:10001:' >"$system/etc/group"
echo 'hosts: files dns' >"$system/etc/nsswitch.conf"
