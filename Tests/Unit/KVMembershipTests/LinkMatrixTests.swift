import Testing

@testable import KVMembership

/// R8 with every state of every link, for every view. Sets of nodes are bit masks here.
@Suite struct LinkMatrixTests {
    private struct World {
        let names: [String]
        var matrix = LinkMatrix()
        var (down, late) = ([Int](), [Int]())

        /// - Parameter number: has a digit to the base 3 for each link: good, down or late.
        init(nodeCount: Int, number: Int) {
            names = (1...nodeCount).map { "n\($0)" }
            var rest = number
            for one in 0..<nodeCount {
                for other in 0..<one {
                    let (state, ends) = (rest % 3, 1 << one | 1 << other)
                    matrix.add(
                        rowOf: names[one],
                        down: state == 1 ? [names[other]] : [],
                        late: state == 2 ? [names[other]] : []
                    )
                    if state == 1 { down.append(ends) } else if state == 2 { late.append(ends) }
                    rest /= 3
                }
            }
        }

        func nodes(_ set: Int) -> [Int] { names.indices.filter { set >> $0 & 1 == 1 } }
        func isGroup(_ set: Int) -> Bool { !down.contains { $0 & set == $0 } }

        /// The size of the largest group among the members that has one of some nodes.
        func largestGroup(among members: Int, with some: Int) -> Int {
            (1...members).filter { $0 & members == $0 && $0 & some != 0 && isGroup($0) }.map(\.nonzeroBitCount).max()!
        }

        func choice(of node: Int, among members: Int) -> (kept: Int, wait: Int) {
            let choice = matrix.choose(for: names[node], among: nodes(members).map { names[$0] })
            return (choice.kept.reduce(0) { $0 | 1 << names.firstIndex(of: $1)! }, choice.waitLeases)
        }

        /// The first property that fails.
        func fault(in members: Int) -> String? {
            let choices = Dictionary(uniqueKeysWithValues: nodes(members).map { ($0, choice(of: $0, among: members)) })
            if isGroup(members) {
                return choices.values.allSatisfy { $0 == (members, 0) } ? nil : "a working view stays"
            }
            if !choices.allSatisfy({ isGroup($1.kept) && $1.kept >> $0 & 1 == 1 }) { return "one change suffices" }
            if !choices.values.contains(where: { $0.wait == 0 }) { return "somebody acts at once" }
            // The node at the end of all bad links, if they are several.
            let culprit = (down + late).count > 1 ? (down + late).reduce(~0, &) : 0
            for able in 1...members where able & members == able {
                let offers = nodes(able).map { choices[$0]! }
                let first = offers.map(\.wait).min()
                for (kept, wait) in offers where wait == first {
                    if kept.nonzeroBitCount < largestGroup(among: members, with: able) {
                        return "the largest group that reaches the registry stays"
                    }
                    if culprit != 0, able & ~culprit != 0, members & ~kept != culprit {
                        return "only the faulty node goes"
                    }
                    if nodes(members & ~kept).contains(where: { isGroup(kept | 1 << $0) }) {
                        return "no dropped node could join"
                    }
                }
            }
            return nil
        }
    }

    @Test(arguments: [(2, 3), (3, 27), (4, 729)]) func theBestConnectedGroupStays(nodeCount: Int, worldCount: Int) {
        for number in 0..<worldCount {
            let world = World(nodeCount: nodeCount, number: number)
            for members in 1..<1 << nodeCount {
                if let fault = world.fault(in: members) { Issue.record("\(fault): \(world.matrix), view \(members)") }
            }
        }
    }

    @Test func equalGroupsAreRivalsOnlyIfTheyShareAMember() {
        var matrix = LinkMatrix()
        matrix.add(rowOf: "n1", down: ["n3"], late: [])
        for node in ["n1", "n2", "n3"] {
            #expect(matrix.choose(for: node, among: ["n1", "n2", "n3"]).contested == ["n1", "n3"])
        }
        #expect(!matrix.choose(for: "n1", among: ["n1", "n3"]).hasRival)
        matrix.add(rowOf: "n2", down: [], late: ["n3"])
        #expect(!matrix.choose(for: "n1", among: ["n1", "n2", "n3"]).hasRival)
    }

    @Test func aNodeThatIsCutOffWaitsOneLeaseAndOneForEachMemberThatItWouldDrop() {
        var matrix = LinkMatrix()
        matrix.add(rowOf: "n1", down: ["n2", "n3"], late: [])
        #expect(matrix.choose(for: "n1", among: ["n1", "n2", "n3"]) == .init(kept: ["n1"], waitLeases: 3))
        #expect(matrix.choose(for: "n1", among: ["n1", "n2"]) == .init(kept: ["n1"], waitLeases: 2))
    }
}
