import TestCluster
import Testing

struct ClosureTests {
    /// `withLock` passes a generic value `inout`. Swift converts a bare closure on the way in and out, so each access
    /// wraps it once more, until a call overflows the stack. A closure in a struct or a collection is not converted.
    @Test func noMutexHoldsABareClosure() throws {
        for (path, text) in try Repository.texts(in: ["Sources"]) where path.hasPrefix("Sources/") {
            let aliases = try Repository.matches(of: #"typealias (\w+) = .*->"#, in: text)
            let closure = (["->"] + aliases.map { #"\b\#($0)\b"# }).joined(separator: "|")
            let found = try Repository.matches(of: #"Mutex<[^\[\n]*(?:\#(closure)).*"#, in: text)
            #expect(found.isEmpty, "\(path): put the closure into a struct")
        }
    }
}
