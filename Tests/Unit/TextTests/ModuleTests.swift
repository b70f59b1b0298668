import Foundation
import TestCluster
import Testing

struct ModuleTests {
    /// Each Swift module M introduces itself in M.swift, a file that holds only a comment.
    @Test func eachModuleBeginsWithItsIdea() throws {
        let sources = try Repository.texts(in: ["Sources"]).filter {
            $0.path.hasPrefix("Sources/") && $0.path.hasSuffix(".swift")
        }
        let modules = try Repository.swiftModules()
        #expect(modules["KVCore"] != nil)
        for (module, folder) in modules {
            let path = "\(folder)/\(module).swift"
            let text = sources.first { $0.path == path }?.text ?? ""
            let isOnlyComment = text.split(separator: "\n").allSatisfy { $0.hasPrefix("//") }
            #expect(text.hasPrefix("// \(module) "), "begin \(path) with '// \(module) …', and explain its idea")
            #expect(isOnlyComment, "move the code out of \(path)")
        }
    }
}
