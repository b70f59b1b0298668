extension String {
    /// The string, quoted as a single word for a POSIX shell.
    package var quotedForShell: String {
        // An apostrophe and a combining mark form one `Character`, but the shell still sees the apostrophe.
        "'" + unicodeScalars.map { $0 == "'" ? #"'\''"# : String($0) }.joined() + "'"
    }

    /// The string as a single word for a POSIX shell. It has quotes only if the shell might split or expand it.
    package var quotedForShellIfNeeded: String {
        let isPlain = allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_./:,=@".contains($0)) }
        return isPlain && !isEmpty ? self : quotedForShell
    }
}
