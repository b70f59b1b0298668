import Testing

struct GzipTests {
    /// A GetRequest for the key "here".
    private static let request: [UInt8] = [
        31, 139, 8, 0, 0, 0, 0, 0, 2, 3, 227, 98, 201, 72, 45, 74, 5, 0, 129, 124, 134, 117, 6, 0, 0, 0,
    ]

    private func answer(_ message: [UInt8], _ client: HTTP2Probe, encoding: String = "gzip") -> HTTP2Probe.Answer {
        var call = client.call("/kv.Kv/Get", message, [("grpc-encoding", encoding)])
        // The first byte of the message's prefix says that it is compressed.
        call.bytes[call.bytes.count - message.count - 5] = 1
        client.send(call.bytes)
        return client.answer(to: call.stream)
    }

    @Test func onlyWholeMessagesOfTheirStatedSizeAreInflated() throws {
        let server = try GRPCTestServer()
        let client = try HTTP2Probe(server.address)
        #expect(answer(Self.request, client).value == "here")
        for size: UInt8 in [0, 5, 7] {
            #expect(answer(Self.request.dropLast(4) + [size, 0, 0, 0], client).status == "3")
        }
        #expect(answer(Self.request.dropLast(4) + [0, 0, 0, 255], client).status == "8")
        for count in Self.request.indices {
            #expect(["3", "8"].contains(answer(Array(Self.request[..<count]), client).status))
        }
        let other = answer(Self.request, client, encoding: "snappy")
        #expect(other.status == "12" && other.headers["grpc-accept-encoding"] == "gzip")
        #expect(answer(Self.request, client).value == "here")
    }

    @Test func aLargeMessageIsAnsweredInTheNextTurn() throws {
        // The same request, with an unknown field of 20,000 zeros.
        let large: [UInt8] = [
            31, 139, 8, 0, 0, 0, 0, 0, 2, 3, 237, 193, 177, 9, 0, 32, 12, 0, 48, 5, 161, 224,
            159, 5, 103, 239, 113, 232, 157, 78, 190, 225, 144, 100, 142, 149, 59, 111, 212, 233, 13, 0, 0, 0,
            0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 128, 47, 60, 173, 244, 48, 119,
            43, 78, 0, 0,
        ]
        let server = try GRPCTestServer()
        let client = try HTTP2Probe(server.address)
        #expect(answer(large, client).value == "here")
        #expect(answer(Self.request, client).value == "here")
    }
}
