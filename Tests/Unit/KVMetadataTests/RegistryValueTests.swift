import Foundation
import KVCore
import KVMetadata
import KVShardMap
import Testing

@Suite struct RegistryValueTests {
    private static let replica = #"{"node": "n1", "incarnation": 12, "process": 4711, "joined": 2}"#
    private static let view =
        #"{"format": 1, "view": 7, "members": [\#(replica)], "minMembers": 1, "lastWritable": 7, "#
        + #""durable": true, "copies": 1, "streamStart": 2}"#

    private func member(joined: UInt64) -> ShardView.Replica {
        ShardView.Replica(node: "n1", incarnation: 1, process: 2, joined: joined, disk: 3)
    }

    @Test func aViewKeepsAllItsFields() throws {
        var view = ShardView(number: 2, members: [member(joined: 2)])
            .restarted(by: member(joined: 5), at: Version(view: 3, count: 9), leavesGap: true)
        view.former = [.init(replica: member(joined: 2), leftIn: 5, wallMilliseconds: 77, minPosition: Version.none)]
        (view.isDurable, view.durableCopies, view.needsPause) = (true, 2, true)
        view.loss = .init(kind: .olderCopy, view: 5, nodes: ["n2"], source: "n1", wallMilliseconds: 78)
        #expect(try ShardView(json: view.json) == view)
    }

    @Test func fieldsOfALaterReleaseSurviveARewrite() throws {
        let text = Self.view.replacing(#""joined": 2"#, with: #""joined": 2, "rack": "a""#)
            .replacing(#""streamStart": 2"#, with: #""streamStart": 2, "hints": {"x": [18446744073709551615, null]}"#)
        var view = try ShardView(json: Array(text.utf8))
        view.number += 1
        let expected =
            #"{"copies":1,"durable":true,"format":1,"hints":{"x":[18446744073709551615,null]},"lastWritable":7,"#
            + #""members":[{"incarnation":12,"joined":2,"node":"n1","process":4711,"rack":"a"}],"#
            + #""minMembers":1,"streamStart":2,"view":8}"#
        #expect(String(decoding: view.json, as: UTF8.self) == expected)
    }

    @Test func membersWaitIsReadAndDropped() throws {
        let text = Self.view.replacing(#""streamStart": 2"#, with: #""streamStart": 2, "membersWait": true"#)
        #expect(try ShardView(json: Array(text.utf8)).json == ShardView(json: Array(Self.view.utf8)).json)
    }

    /// Release 0.2.0 wrote its values with `JSONEncoder`.
    @Test func textAndNamesAreWrittenAsFoundationWritesThem() throws {
        let text = String((UInt8.min...UInt8.max).map { Character(Unicode.Scalar($0)) }) + "\u{2028}\u{1f642}"
        let fields = ["10": text, "2": "", "Z": "", "a": "", "aB": "", "aa": "", "é": ""]
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        let json = JSONValue.object(fields.map { .init(name: $0.key, value: .string($0.value)) }).canonicalBytes
        #expect(try json == Array(encoder.encode(fields)))
        #expect(try JSONParser.parse(json)["10"] == .string(text))
    }

    @Test(arguments: [
        [#""view": 7"#, #""view": 7, "view": 8"#, #"it has "view" twice"#],
        [#""copies": 1"#, #""copies": -1"#, #""copies": it is negative"#],
        ["}]", "}", "it is not a JSON object"],
        [#""format": 1"#, #""format": 2"#, "it has format 2, and this release reads format 1"],
        [#""view": 7, "#, "", #""view" is missing"#],
        [#""process": 4711"#, #""process": -1"#, #""members": "process": it is not a valid UInt64"#],
        ["true", #""most""#, #""durable": it is not a valid Bool"#],
        [Self.replica, "\(Self.replica), \(Self.replica)", "it names a node twice"],
    ]) func aMalformedValueIsAnErrorThatNamesTheField(change: [String]) {
        let json = Array(Self.view.replacing(change[0], with: change[1]).utf8)
        let error = #expect(throws: RegistryValueError.self) { try ShardView(json: json) }
        #expect(error?.description.hasPrefix(change[2]) == true)
    }

    /// R16
    @Test func aGapAbandonsOnlyWhatLiesBetweenItsPositionAndItsView() {
        let view = ShardView(number: 2, members: [member(joined: 2)])
            .restarted(by: member(joined: 5), at: Version(view: 3, count: 9), leavesGap: true)
            .restarted(by: member(joined: 8), at: Version(view: 6, count: 1), leavesGap: false)
        let versions: [(UInt64, UInt32)] = [(3, 9), (3, 10), (4, 1), (5, 1), (7, 1)]
        #expect(versions.map { view.hasAbandoned(Version(view: $0, count: $1)) } == [false, true, true, false, false])
    }

    @Test func aViewKeepsItsOriginAndItsCoveredGapsWithTheirRepairs() throws {
        var view = ShardView(number: 2, members: [member(joined: 2)])
        #expect(view.lostRanges.map(\.view) == [2])
        view = view.restarted(by: member(joined: 5), at: Version(view: 3, count: 9), leavesGap: true)
        view.number = 6
        let repair = LostRange(view: 5, repairedThrough: Version(view: 3, count: 20))
        view.note([repair])
        #expect(!view.lacks([repair]) && view.lacks([LostRange(view: 2)]))
        #expect(view.lacks([LostRange(view: 5, repairedThrough: Version(view: 3, count: 21))]))
        view = try ShardView(json: view.restarted(by: member(joined: 8), at: .none, leavesGap: true).json)
        #expect(view.lostRanges.map { [$0.view, $0.repairedIn] } == [[2, 0], [5, 6], [8, 0]])
        #expect(view.lostRanges[1].repairedThrough == repair.repairedThrough)
        #expect(view.lacks([repair]), "the second loss may have taken the repair")
        for number: UInt64 in 10...16 {
            view = view.restarted(by: member(joined: number), at: Version(view: number - 1, count: 1), leavesGap: true)
        }
        #expect(view.lostRanges.map(\.view) == [2, 8] + Array(10...16), "the covered gap is forgotten first")
    }

    @Test func theKindsOfLossKeepTheirReleasedNames() {
        #expect(
            ShardView.Loss.Kind.allCases.map(\.rawValue) == [
                "recentWrites", "savedWrites", "olderCopy", "mixedCopy", "everything",
            ]
        )
    }
}
