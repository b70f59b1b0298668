import ArgumentParser

/// Checks the name of a directory that a command would create.
enum LocalPath {
    /// Throws for a URL, an address of scp, and text that a shell should have expanded or unquoted. Each would
    /// silently become an oddly named directory on this machine.
    static func require(_ path: String, for argument: String) throws {
        let first = path.prefix { $0 != "/" }
        let cause: String
        if path.isEmpty {
            throw ValidationError("\(argument) is empty")
        } else if first.last == ":" || first.contains(":") && first.contains("@") {
            cause = "it is the address of another machine"
        } else if let mark = first.first, "~$\"'“‘".contains(mark) || mark.isWhitespace {
            cause = "no shell has interpreted the \(mark.isWhitespace ? "space" : "\(mark)") at its beginning"
        } else {
            return
        }
        throw ValidationError(
            "\(argument) must be a local directory, but \(cause). If you mean a directory with this name, begin with ./"
        )
    }
}
