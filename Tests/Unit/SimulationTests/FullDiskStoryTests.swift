import KVMetadata
import KVNode
import KVStatus
import KVWire
import Simulation
import Testing

/// R17: the records stop growing while the disks have room for deletes and a checkpoint.
@Suite struct FullDiskStoryTests {
    private let all = ["n1", "n2", "n3"]
    private let value = String(repeating: "v", count: 1000)

    private func story(smallDisks: [String]) throws -> Story {
        let story = try Story(all) {
            $0.hasDisks = true
            $0.hasSlowUpkeep = false
        }
        for name in smallDisks { story.cluster.limitDisk(name, freeBytes: 200_000) }
        return story
    }

    private func set(_ number: Int, _ story: Story) -> String {
        story.cluster.run(milliseconds: 100)
        return story.cluster.set("key\(number)", value, on: "n1")
    }

    /// The primary's own disk is large, so it must hear of the others.
    @Test func deletesLeadOutOfDisksThatAreNearlyFull() throws {
        let story = try story(smallDisks: ["n2", "n3"])
        let cluster = story.cluster
        var count = 0
        var wasWarned = false
        while count < 300, set(count, story) == "done" {
            count += 1
            let problem = cluster.processes["n2"]?.node.problems.first { $0.kind == .diskFills }
            if problem?.severity == .warning { wasWarned = true }
        }
        #expect(wasWarned)
        try #require((20..<200).contains(count), story.log)
        for number in 1..<count { #expect(cluster.delete("key\(number)", on: "n1") == "done") }
        cluster.run(milliseconds: 2000)
        #expect(set(count, story) == "done", story.log)
        story.restart(all)
        #expect([0, 1, count].map { cluster.get("key\($0)", on: "n2") } == [value, "nothing", value])
    }

    @Test func oneFullDiskOfThreeRefusesNoWrite() throws {
        let story = try story(smallDisks: ["n3"])
        for number in 0..<260 { try #require(set(number, story) == "done", story.log) }
        story.waitForMembers(["n1", "n2"])
    }
}
