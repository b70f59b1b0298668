import Foundation
import TestCluster
import Testing

/// The generator refuses a call whose annotations would leave a rule to chance.
struct AnnotationTests {
    @Test(arguments: [
        ("0x000c needs=write cost=simple", "0x000c cost=simple", "the rpc Touch lacks annotations"),
        ("0x000c", "0x000b", "Increment and Touch have the same number"),
        ("0x000c needs=write", "0x000c needs=read", "the write Touch must have needs=write"),
        ("wait_ms = 7; // per_attempt", "wait_ms = 7; // per_try", "wait_ms has the unknown annotation 'per_try'"),
        ("owner = 2; // value", "owner = 2;", "LockRequest.owner is a part of a write"),
        ("prefix = 1; // key", "prefix = 1;", "Scan names its keys, but its request has no field"),
    ])
    func aMistakeIsNamed(correct: String, wrong: String, message: String) async throws {
        let folder = FileManager.default.temporaryDirectory.appending(path: "annotations-\(UUID())")
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: folder) }
        let text = try String(contentsOf: Repository.root.appending(path: "proto/kv.proto"), encoding: .utf8)
        let proto = folder.appending(path: "kv.proto")
        try text.replacingOccurrences(of: correct, with: wrong).write(to: proto, atomically: false, encoding: .utf8)
        let generator = Repository.root.appending(path: "scripts/lib/generate-swift").path
        let child = try Child(
            ["python3", "-B", generator, folder.path, proto.path],
            log: folder.appending(path: "log")
        )
        #expect(await child.wait() && !child.hasSucceeded)
        #expect(child.output.contains(message))
    }
}
