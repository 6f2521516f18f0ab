#!/bin/sh
# Lists the files that an installation would replace, for witnessctl witness init: each with its SHA-256 hash and its
# certificates, but never a key. The last line shows that everything could be read.
set -e
dir=/etc/witnessd
exists() { [ -e "$1" ] || [ -L "$1" ]; }
for name in "" /tls /node-tls /agent-tls /authority; do
    if exists "$dir$name"; then cd "$dir$name"; fi
done
echo
for name in witnessd.yaml tls/ca.crt tls/tls.crt tls/tls.key authority/ca.crt authority/ca.key \
    node-tls/ca.crt node-tls/tls.crt node-tls/tls.key agent-tls/ca.crt; do
    exists "$dir/$name" || continue
    hash=$(sha256sum <"$dir/$name")
    certificates=$(sed -n "/-BEGIN CERTIFICATE-/,/-END CERTIFICATE-/p" "$dir/$name" | base64 -w0)
    echo "file:$name:${hash%% *}:$certificates"
done
echo inspected
