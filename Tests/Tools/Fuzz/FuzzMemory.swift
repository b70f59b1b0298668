internal import Foundation
internal import TestCluster

/// The memory of a cluster's servers, in bytes.
struct FuzzMemory: Sendable {
    /// By how much each measure may grow during a run.
    private static let growthMax = FuzzMemory(heap: 16 << 20, resident: 64 << 20)

    /// In use, by Tests/Tools/FuzzPreload/heap.c.
    var heap = 0
    /// With the records, which are not in the heap, and with what the allocator keeps.
    var resident = 0

    /// The least that the servers hold together from now on, so that requests under way do not count.
    static func least(of servers: [RunningProcess], heapFiles: [String], until end: Date) -> FuzzMemory {
        var least = FuzzMemory(heap: .max, resident: .max)
        repeat {
            let pages = servers.map { number(in: "/proc/\($0.identifier)/statm", at: 1) }
            least.resident = min(least.resident, pages.reduce(0, +) * 4096)
            least.heap = min(least.heap, heapFiles.reduce(0) { $0 + number(in: $1, at: 0) })
            Thread.sleep(forTimeInterval: 0.2)
        } while Date() < end
        return least
    }

    private static func number(in path: String, at place: Int) -> Int {
        let words = ((try? String(contentsOfFile: path, encoding: .utf8)) ?? "").split(separator: " ")
        return words.dropFirst(place).first.flatMap { Int($0) } ?? 0
    }

    /// - Parameters:
    ///   - isCold: the servers' buffers were still growing at the earlier time, so three times as much is allowed.
    ///   - isSanitized: resident memory is mostly AddressSanitizer's free blocks then, and is not checked.
    func faults(since early: FuzzMemory, isCold: Bool, isSanitized: Bool) -> [String] {
        let factor = isCold ? 3 : 1
        var faults: [String] = []
        if early.heap == 0 { faults.append("the servers report no heap") }
        if heap > early.heap + factor * Self.growthMax.heap { faults.append("the heap grew") }
        if !isSanitized && resident > early.resident + factor * Self.growthMax.resident {
            faults.append("resident memory grew")
        }
        return faults
    }
}
