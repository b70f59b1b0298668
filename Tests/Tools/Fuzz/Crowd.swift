internal import Foundation
internal import Fuzzing
internal import KVWire
internal import Synchronization
internal import TestCluster

/// More visitors than a cluster has room for, beside honest clients whose connections must last. After each minute the
/// visitors leave, and the servers must give back all that they held for them.
final class Crowd: Sendable {
    /// The files that a server may open later than at its start: pipes to script workers, and segments of its log.
    private static let laterFiles = 20

    private let cluster: FuzzCluster
    private let security: FuzzSecurity
    private let filesAtStart: [Int]
    private let pause = Barrier()

    init(at cluster: FuzzCluster, _ security: FuzzSecurity) {
        self.cluster = cluster
        self.security = security
        filesAtStart = Self.openFiles(of: cluster.servers)
    }

    func visit(until end: Date) -> FuzzWork {
        let rounds = Int((end.timeIntervalSinceNow / 60).rounded(.up))
        return cluster.work(until: end) { [self] fuzzer in
            var (tally, fuzzer) = (FuzzTally(), fuzzer)
            for round in 0..<rounds {
                do {
                    let seconds = end.timeIntervalSinceNow / Double(rounds - round)
                    try visit(until: Date(timeIntervalSinceNow: seconds), &fuzzer, &tally)
                } catch {
                    tally.faults.append("\(error)")
                }
                pause.meet { if tally.faults.isEmpty { tally.faults = leftovers() } }
            }
            return tally
        }
    }

    private func visit(until end: Date, _ fuzzer: inout RequestFuzzer, _ tally: inout FuzzTally) throws {
        let connect = Result { try cluster.ports.map { try FuzzConnection($0, token: security.writer) } }
        // The other thread's visitors would take their places.
        pause.meet {}
        let honest = try connect.get()
        var visitors: [Visitor?] = []
        while Date() < end && tally.faults.isEmpty {
            // Some of the last wave stay.
            let size = fuzzer.pick([3, 10, 30, 80])
            visitors = (0..<size).map { $0 < visitors.count && fuzzer.chance(0.3) ? visitors[$0] : nil }
            let (usual, endOfWave) = (Visitor.Kind(&fuzzer), Date(timeIntervalSinceNow: 0.5))
            while Date() < endOfWave {
                fuzzer.knowledge.now = UInt64(Date().timeIntervalSince1970 * 1000)
                for place in visitors.indices {
                    if let visitor = visitors[place] {
                        if !visitor.step(&fuzzer, &tally) { visitors[place] = nil }
                    } else {
                        let kind = fuzzer.chance(0.9) ? usual : Visitor.Kind(&fuzzer)
                        visitors[place] = try Visitor(kind, security, &fuzzer)
                        tally.visitors["\(kind.port)", default: 0] += 1
                    }
                }
                try read(fuzzer.pick(HonestValue.all.filter(\.isSmall)), on: honest[usual.node], at: usual.node)
            }
        }
    }

    private func read(_ value: HonestValue, on connection: FuzzConnection, at node: Int) throws {
        do {
            let answer = try connection.call(.get, value.get)
            if answer.status == .ok && !value.isIn(answer.payload) { throw FuzzError("it returned another value") }
        } catch {
            throw FuzzError("an honest client's Get at \(FuzzCluster.nodes[node]) failed: \(error)")
        }
    }

    /// What the servers still hold a minute after all visitors have left.
    private func leftovers() -> [String] {
        var faults: [String] = []
        for _ in 0..<600 {
            let files = Self.openFiles(of: cluster.servers)
            faults = cluster.servers.indices.compactMap { node in
                if files[node] > filesAtStart[node] + Self.laterFiles {
                    return "sockets stay open"
                }
                let isEmpty = metrics(of: node).contains("\nshardkv_connection_memory_bytes 0\n")
                return isEmpty ? nil : "the memory of connections stays booked, or there are no metrics"
            }
            if faults.isEmpty { break }
            Thread.sleep(forTimeInterval: 0.1)
        }
        if (try? security.renew()) == nil { faults.append("the certificates could not be renewed") }
        return faults
    }

    private func metrics(of node: Int) -> String {
        guard let socket = try? FuzzSocket(security.ports[node].admin) else { return "" }
        socket.write(Array("GET /metrics HTTP/1.1\r\nHost: fuzz\r\nConnection: close\r\n\r\n".utf8))
        var answer: [UInt8] = []
        while socket.wait(), socket.flush(), let arrived = socket.receive() { answer += arrived }
        return String(decoding: answer, as: UTF8.self)
    }

    /// Counts each server's open files, except its connections to the other servers, which each loop opens on demand.
    private static func openFiles(of servers: [RunningProcess]) -> [Int] {
        let targets = servers.map { server in
            let folder = "/proc/\(server.identifier)/fd"
            let names = (try? FileManager.default.contentsOfDirectory(atPath: folder)) ?? []
            return names.compactMap { try? FileManager.default.destinationOfSymbolicLink(atPath: "\(folder)/\($0)") }
        }
        let table = FileHandle(forReadingAtPath: "/proc/net/tcp")?.readDataToEndOfFile() ?? Data()
        let all = Set(targets.joined())
        // A row has the local address, the remote one and the inode in its columns 1, 2 and 9.
        let rows = String(decoding: table, as: UTF8.self).split(separator: "\n").map { $0.split(separator: " ") }
            .filter { $0.count > 9 && all.contains("socket:[\($0[9])]") }
        let ends = Set(rows.map { [$0[1], $0[2]] })
        let betweenServers = Set(rows.filter { ends.contains([$0[2], $0[1]]) }.map { "socket:[\($0[9])]" })
        return targets.map { $0.count { !betweenServers.contains($0) } }
    }
}

/// Where two threads wait for each other.
private final class Barrier: Sendable {
    private let arrivals = Atomic(0)
    /// Meetings take turns, so that a thread that is one ahead does not take the other one's signal.
    private let signals = [DispatchSemaphore(value: 0), DispatchSemaphore(value: 0)]

    /// The later one does the job, and the other waits for it.
    func meet(_ job: () -> Void) {
        let arrival = arrivals.add(1, ordering: .relaxed).oldValue
        let done = signals[arrival / 2 % 2]
        if arrival.isMultiple(of: 2) { return done.wait() }
        job()
        done.signal()
    }
}
