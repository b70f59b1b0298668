import KVEventLoop
import KVServerProtocol
import KVShardMap
import KVWire
import Testing

@Suite struct SharedFeedTests {
    private let loop = SubscriberLoop()

    @Test func subscribersOfOneTokenShareOnePollInBothProtocols() {
        let subscribers = (0..<20).map { loop.subscribe(resp3: $0 % 2 == 1) }
        loop.publish()
        #expect(loop.settle() == 1)
        #expect(loop.polls.count == 1)
        for (index, subscriber) in subscribers.enumerated() {
            #expect(
                subscriber.lines.suffix(7) == [index % 2 == 1 ? ">3" : "*3", "$7", "message", "$4", "news", "$2", "m0"]
            )
        }
    }

    @Test func aNewSubscriberGetsNoEarlierMessageAndThenSharesThePoll() {
        let first = loop.subscribe()
        loop.publish()
        let second = loop.subscribe()
        loop.publish()
        loop.settle()
        #expect(first.messages == [0, 1])
        #expect(second.messages == [1])
        #expect(loop.polls.count == 1)
    }

    /// The first subscriber is the one whose connection polls.
    @Test(arguments: [0, 1]) func aSlowSubscriberHoldsOneAnswerAndNobodyUp(slow: Int) throws {
        let subscribers = (0..<2).map { _ in loop.subscribe() }
        subscribers[slow].isBlocked = true
        loop.publish()
        loop.settle()
        let heldBytes = try #require(subscribers[slow].session).heldBytes
        for _ in 1..<10 {
            loop.publish()
            loop.settle()
        }
        #expect(subscribers[1 - slow].messages == Array(0..<10))
        #expect(try #require(subscribers[slow].session).heldBytes <= heldBytes)
        subscribers[slow].isBlocked = false
        loop.write(subscribers[slow])
        loop.settle()
        #expect(subscribers[slow].messages == Array(0..<10))
        #expect(loop.polls.count == 1)
    }

    @Test func aGapEndsOnlyTheSubscriberThatHasFallenBehind() throws {
        let (slow, fast) = (loop.subscribe(), loop.subscribe())
        slow.isBlocked = true
        for _ in 0..<2 {
            loop.publish()
            loop.settle()
        }
        slow.isBlocked = false
        loop.write(slow)
        while loop.runErrand() {}
        #expect(Set(loop.polls.map(\.cursor.header.id)).count == 2)
        loop.losePoll(at: try #require(loop.polls.firstIndex { $0.connection == slow.number }))
        loop.publish()
        loop.settle()
        #expect(slow.messages == [0] && slow.lines.last?.hasPrefix("-LIMIT") == true && slow.session == nil)
        #expect(fast.messages == [0, 1, 2])
    }

    @Test(arguments: [0, 1]) func aRevokedSubscriberGetsNothingMore(revoked: Int) {
        let subscribers = (0..<2).map { _ in loop.subscribe() }
        loop.settle()
        loop.revokeToken(of: subscribers[revoked])
        loop.publish()
        loop.settle()
        #expect(subscribers[revoked].messages == [] && subscribers[revoked].lines.last?.hasPrefix("-NOAUTH") == true)
        #expect(subscribers[1 - revoked].messages == [0])
    }

    /// The poller has another token only while the node takes the poll.
    @Test(arguments: [("narrow", "wide"), ("wide", "narrow")])
    func aLoginOfThePollerChangesNothingForOthers(token: String, meanwhile: String) {
        let subscribers = (0..<2).map { _ in loop.subscribe(token: token, resp3: true) }
        loop.send("AUTH \(meanwhile)", from: subscribers[0])
        loop.settle()
        loop.send("AUTH \(token)", from: subscribers[0])
        loop.publish(in: 1)
        loop.publish(in: 0)
        loop.settle()
        for subscriber in subscribers { #expect(subscriber.messages == (token == "wide" ? [0, 1] : [1])) }
    }

    @Test func aPollerThatIsClosingStillPassesItsAnswersOn() {
        let (poller, other) = (loop.subscribe(), loop.subscribe())
        loop.settle()
        poller.isBlocked = true
        loop.send("QUIT", from: poller)
        loop.publish()
        loop.settle()
        #expect(other.messages == [0])
        poller.isBlocked = false
        loop.write(poller)
        #expect(poller.lines.last == "+OK")
    }

    /// Subscribers come, stall and go, while the node answers late, for only some shards, or with an error.
    @Test(arguments: 0..<100 as Range<UInt64>) func eachSubscriberGetsItsMessagesOnceAndInOrder(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        var listening: [(subscriber: SubscriberLoop.Subscriber, token: String, first: Int)] = []
        func number(below count: Int) -> Int { Int.random(in: 0..<count, using: &random) }
        func check(_ index: Int, isComplete: Bool) {
            let (subscriber, token, first) = listening[index]
            for database in 0...1 {
                let heard = subscriber.messages.filter { loop.published[$0].database == database }
                let all = (first..<loop.published.count).filter { loop.published[$0].database == database }
                let expected = token == "narrow" && database == 1 ? [] : all
                #expect(heard == (isComplete ? expected : Array(expected.prefix(heard.count))))
            }
        }
        for _ in 0..<400 {
            switch number(below: 24) {
            case 0, 1:
                let token = number(below: 4) == 0 ? "narrow" : "wide"
                listening.append((loop.subscribe(token: token), token, loop.published.count))
            case 2 where !listening.isEmpty:
                let index = number(below: listening.count)
                let subscriber = listening[index].subscriber
                if number(below: 2) == 0 { loop.close(subscriber) } else { loop.send("UNSUBSCRIBE", from: subscriber) }
                check(index, isComplete: false)
                listening.remove(at: index)
            case 3 where !listening.isEmpty, 4 where !listening.isEmpty:
                let subscriber = listening[number(below: listening.count)].subscriber
                subscriber.isBlocked.toggle()
                loop.write(subscriber)
            case 5, 6: loop.publish(in: number(below: 2))
            case 7: loop.writeKey(in: number(below: 2))
            case 8 where !loop.polls.isEmpty: loop.failPoll(at: number(below: loop.polls.count), .unavailable)
            case 9 where number(below: 4) == 0:
                loop.settle()
                for index in listening.indices { check(index, isComplete: !listening[index].subscriber.isBlocked) }
            case 10..<15 where !loop.polls.isEmpty:
                loop.answerPoll(at: number(below: loop.polls.count), from: [[0], [1], [0, 1]][number(below: 3)])
            default: for _ in 0...number(below: 4) { loop.runErrand() }
            }
        }
        for (subscriber, _, _) in listening {
            subscriber.isBlocked = false
            loop.write(subscriber)
        }
        loop.settle()
        loop.publish()
        loop.settle()
        for index in listening.indices { check(index, isComplete: true) }
        #expect(loop.polls.count == Set(listening.map(\.token)).count)
    }
}
