extension String {
    /// The string as a single word for a POSIX shell. It has quotes only if the shell might split or expand it.
    package var quotedForShell: String {
        let isPlain = allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_./:,=@".contains($0)) }
        if isPlain, !isEmpty { return self }
        // An apostrophe and a combining mark form one `Character`, but the shell still sees the apostrophe.
        return "'" + unicodeScalars.map { $0 == "'" ? #"'\''"# : String($0) }.joined() + "'"
    }
}

extension [String] {
    /// The strings as the arguments of a command.
    package var quotedForShell: String { map(\.quotedForShell).joined(separator: " ") }
}
