internal import Fuzzing
internal import KVWire

/// The records of a large Redis collection, as a native client can forge them. They mostly decode, but their pages may
/// form cycles, share children, and have wrong counts and unsorted keys. `RedisLanguage` sends commands for their key.
enum ForgedTree {
    static func request(_ fuzzer: inout RequestFuzzer) -> TransactRequest {
        let (id, type) = ("0000000000000000000\(fuzzer.number(in: 0...2))", UInt8(fuzzer.number(in: 1...4)))
        let (key, tops): (UInt8, [UInt8]) = (fuzzer.pick(Array("ab1".utf8)), type == 4 ? [2, 1, 2] : [1, 1])
        let sweep: [UInt8] = [0, fuzzer.pick([0, 9]), 0, 0, 0, 0, 0, 0, 0]
        let root: [UInt8] = [type, 1, key, fuzzer.pick([7, 7, 3])] + sweep + tops + fuzzer.pick([[0], [0], [1, 5]])
        var records = [
            SetRequest(key: Array("{db0}:".utf8) + [key], value: [0xFF, 0x52, 0x44, 0x53, type, 0, 0, 0, 0] + id.utf8),
            SetRequest(key: Array("{db0}!t\(id)".utf8), value: root),
        ]
        for number in 1...6 {
            let height: UInt8 = number <= 2 ? fuzzer.pick([1, 1, 1, 0, 2]) : fuzzer.pick([0, 0, 0, 0, 1])
            records.append(SetRequest(key: Array("{db0}!t\(id).\(number)".utf8), value: page(height: height, &fuzzer)))
        }
        return TransactRequest(then: records.map { TransactRequest.Operation(request: .set($0)) })
    }

    private static func page(height: UInt8, _ fuzzer: inout RequestFuzzer) -> [UInt8] {
        func text(_ count: Int) -> [UInt8] { [UInt8(count)] + (0..<count).map { _ in fuzzer.pick([0, 97, 128, 255]) } }
        var page: [UInt8] = [height, 2]
        for _ in 1...2 {
            page += text(fuzzer.pick([9, 9, 9, 9, 0, 100]))
            page += height == 0 ? text(fuzzer.pick([8, 8, 8, 0])) : [UInt8(fuzzer.number(in: 2...6)), 2]
        }
        if fuzzer.chance(0.05) { page[fuzzer.number(in: 0...page.count - 1)] = fuzzer.pick([0, 1, 127, 255]) }
        return page
    }
}
