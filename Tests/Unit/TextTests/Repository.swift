import Foundation
import TestCluster

/// The texts of this repository that people write.
extension Repository {
    private static let folders = [
        "Benchmarks", "Sources", "Tests", "clients", "docs", "examples", "packaging", "proto", "scripts",
    ]
    private static let kinds: Set<String> = ["c", "h", "md", "proto", "py", "sh", "swift"]

    /// By their paths. Generated sources and results of measurements are left out.
    static func texts(in folders: [String] = folders) throws -> [(path: String, text: String)] {
        var paths = try FileManager.default.contentsOfDirectory(atPath: root.path)
        for folder in folders {
            let files = FileManager.default.enumerator(atPath: root.appending(path: folder).path)
            while let file = files?.nextObject() as? String { paths.append("\(folder)/\(file)") }
        }
        return try paths.filter(isWritten).map {
            ($0, try String(contentsOf: root.appending(path: $0), encoding: .utf8))
        }
    }

    /// The folder of each Swift module in Sources, by the module's name.
    static func swiftModules() throws -> [String: String] {
        func names(in folder: String) throws -> [String] {
            try FileManager.default.contentsOfDirectory(atPath: root.appending(path: folder).path)
        }
        var modules = ["ShardKVCommand": "Sources/Command"]
        for group in try names(in: "Sources") where !["Build", "C", "Command", "README.md"].contains(group) {
            for module in try names(in: "Sources/\(group)") { modules[module] = "Sources/\(group)/\(module)" }
        }
        return modules
    }

    private static func isWritten(_ path: String) -> Bool {
        let name = URL(filePath: path)
        let isGenerated =
            ["pb-c", "_pb2", "/Generated/"].contains { path.contains($0) } || path.hasPrefix("docs/results/")
        return kinds.contains(name.pathExtension) && !isGenerated && !path.contains("/.") && !path.contains("/build/")
    }

    /// What a pattern finds: each first group, or all of the match if there is none. Foundation's engine takes a
    /// hundredth of the time that `Regex` needs for all files.
    static func matches(of pattern: String, in text: String) throws -> [String] {
        let expression = try NSRegularExpression(pattern: pattern, options: [.caseInsensitive, .anchorsMatchLines])
        let whole = NSRange(text.startIndex..., in: text)
        return expression.matches(in: text, range: whole).compactMap {
            Range($0.range(at: min(1, $0.numberOfRanges - 1)), in: text).map { String(text[$0]) }
        }
    }
}
