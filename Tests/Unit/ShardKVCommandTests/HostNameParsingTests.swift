import Testing

@testable import KVSetup
@testable import ShardKVCommand

struct HostNameParsingTests {
    @Test(arguments: ["0.0.0.0", "::", "0::0"])
    func anUnspecifiedAddressIsRefused(text: String) { #expect(throws: (any Error).self) { try HostName.parse(text) } }

    @Test func twoSpellingsAreOneHost() throws { #expect(try HostName.parse("0::1") == HostName.parse("::1")) }
}
