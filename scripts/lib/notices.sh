# Collects the notices of other people's code in the folder $notices of a package. Its index.txt names the notices of
# each program and library. packaging/notices has those that come with no source on this machine. It needs
# requirements.sh, and runs in the repository.
# shellcheck disable=SC2154

# add_notice FILE NOTICE [NAME] adds the notice, under that name, as one of those of the program or library.
add_notice() {
    local name=${3:-$(basename "$2")}
    install -D -m 644 "$2" "$notices/$name"
    echo "$(basename "$1") $name" >>"$notices/index.txt"
    LC_ALL=C sort -u -o "$notices/index.txt" "$notices/index.txt"
}

# add_listed_notice FILE NAME adds a file of packaging/notices, and the terms to which it refers.
add_listed_notice() {
    add_notice "$1" "packaging/notices/$2"
    add_notice "$1" packaging/notices/licenses.txt
}

# debian_owner FILE prints the Debian package that has the file, or fails. A package may name a file by its path before
# /lib became a link to /usr/lib.
debian_owner() {
    local owners
    owners=$(dpkg -S "$1" 2>/dev/null || dpkg -S "/usr$1" 2>/dev/null || dpkg -S "${1#/usr}" 2>/dev/null) || return
    tail -n 1 <<<"$owners" | cut -d: -f1
}

# add_debian_notices FILE [COPY] adds the notices of a file of Debian, whose copy may have another name.
add_debian_notices() {
    local owner license copy=${2:-$1}
    owner=$(debian_owner "$1") || fail "no Debian package has $1, so its license is unknown"
    add_notice "$copy" "/usr/share/doc/$owner/copyright" "$owner.copyright"
    # Debian's notices only refer to the common licenses.
    while IFS= read -r license; do
        add_notice "$copy" "/usr/share/$license" "$license"
    done < <(grep -oP '/usr/share/\Kcommon-licenses/[\w.-]*\w' "/usr/share/doc/$owner/copyright" | sort -u)
}

add_swift_runtime_notices() { # LIBRARY
    case $(basename "$1") in
    libswift* | libdispatch.so | libBlocksRuntime.so | libFoundationEssentials.so) ;;
    *) fail "packaging/notices does not cover $1: add the works that it contains" ;;
    esac
    add_notice "$1" "${1%/lib/swift/*}/share/swift/LICENSE.txt" swift.copyright
    add_listed_notice "$1" swift-runtime.txt
}

# The program contains the Swift packages. The notice of each has all its license files, also those of vendored code.
add_swift_package_notices() { # PROGRAM
    local package files notice
    swift package resolve --quiet >&2
    notice=$(mktemp)
    for package in .build/checkouts/*; do
        mapfile -t files < <(git -C "$package" ls-files | grep -E '(^|/)(LICENSE|NOTICE|COPYING)[^/]*$')
        [ ${#files[@]} -gt 0 ] || fail "$package has no license file"
        env -C "$package" tail --verbose --lines +1 -- "${files[@]}" >"$notice"
        add_notice "$1" "$notice" "$(basename "$package").copyright"
    done
    rm "$notice"
    add_listed_notice "$1" swift-packages.txt
}
