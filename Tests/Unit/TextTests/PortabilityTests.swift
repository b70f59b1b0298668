import Foundation
import TestCluster
import Testing

struct PortabilityTests {
    /// The formatter indents an import inside `#if`, so one at the start of a line is unconditional.
    @Test func theClientImportsNothingOfLinuxUnconditionally() throws {
        let pattern = #"^(?:@?\w+ )*import (\w+)"#
        let folders = try Repository.swiftModules()
        var (pending, seen) = (["ShardKV", "ShardKVTesting"], Set<String>())
        while let module = pending.popLast() {
            guard seen.insert(module).inserted, let folder = folders[module] else { continue }
            for (path, text) in try Repository.texts(in: [folder]) where path.hasPrefix("Sources/") {
                let imports = try Repository.matches(of: pattern, in: text)
                #expect(Set(imports).isDisjoint(with: ["Glibc", "Musl", "CLinux", "FoundationEssentials"]), "\(path)")
                pending += imports
            }
        }
        #expect(seen.contains("KVCore"))
    }
}
