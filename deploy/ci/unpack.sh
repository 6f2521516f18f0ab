# Functions that unpack packages of another Debian release into a directory, with their libraries, including libc.
# Nothing is installed, and the system's package lists are unchanged. Source this file from bash.

# mirror prints the URL of this machine's Debian mirror.
mirror() {
    apt-get indextargets --format '$(ORIGIN) $(COMPONENT) $(REPO_URI)' 'Created-By: Packages' |
        awk '$1 == "Debian" && $2 == "main" && !found++ { print $3 }'
}

# isolated_apt runs apt-get with its lists, cache and state in a directory, ignoring the installed packages.
isolated_apt() {
    local in=$1
    shift
    apt-get -qq -o Dir::State="$in" -o Dir::State::status="$in/status" -o Dir::Cache="$in/cache" \
        -o Dir::Etc::sourcelist="$in/sources.list" -o Dir::Etc::sourceparts=/dev/null \
        -o Dir::Etc::preferencesparts=/dev/null -o APT::Sandbox::User=root -o Acquire::Languages=none \
        -o Acquire::Retries=3 -o Acquire::IndexTargets::deb::DEP-11::DefaultEnabled=false "$@"
}

# unpack SUITE DIRECTORY PACKAGE... extracts packages and their libraries, but no other dependencies.
unpack() {
    local suite=$1 to=$2 apt=$2/apt names wanted source
    shift 2
    names=$(IFS='|' && echo "$*")
    mkdir -p "$apt"/{lists,cache/archives}/partial
    # These are never unpacked, and their Perl dependencies cannot always be resolved outside a stable release.
    printf 'Package: %s\nStatus: install ok installed\nArchitecture: all\nVersion: 9999\n\n' \
        postgresql-common postgresql-client-common >"$apt/status"
    # experimental is no complete release: its libraries are in unstable.
    for source in ${suite/#experimental/experimental unstable}; do
        echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $(mirror) $source main"
    done >"$apt/sources.list"
    isolated_apt "$apt" update
    # Leaving out LLVM only disables PostgreSQL's JIT.
    mapfile -t wanted < <(isolated_apt "$apt" --simulate --no-install-recommends -t "$suite" install "$@" patchelf |
        awk '$1 == "Inst" { print $2 }' | grep -E "^(lib.*|zlib1g|patchelf|$names)$" |
        grep -vE '^lib(llvm|z3|perl|c-l10n|c-gconv|systemd-shared)|-perl$')
    (cd "$apt" && isolated_apt "$apt" -t "$suite" download "${wanted[@]}")
    for deb in "$apt"/*.deb; do dpkg -x "$deb" "$to"; done
    rm -r "$apt"
}

# bind DIRECTORY BINARY... patches binaries to load the unpacked libraries. Process names in /proc are unchanged.
bind() {
    local to=$1 loader libraries file
    shift
    loader=$(find "$to/usr/lib" -name 'ld-linux*.so.*' | head -n 1)
    libraries=$(dirname "$(find "$to/usr/lib" -name 'libc.so.6')")
    for file in "$@"; do
        [[ ! -L $file && $file != */patchelf && $(head -c 4 "$file" | tr -d '\0') == $'\x7fELF' ]] || continue
        "$loader" --library-path "$libraries" "$to/usr/bin/patchelf" \
            --set-interpreter "$loader" --force-rpath --set-rpath "$libraries" "$file"
    done
}
