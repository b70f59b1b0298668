import KVWire
import Testing

@testable import KVRedisPort

@Suite struct KeyListingTests {
    private func page(_ keys: [String], isInSequence: Bool = true) throws -> KeyPage {
        let items = keys.map { ScanResponse.Item(key: Array($0.utf8)) }
        let encoded = ScanResponse(items: items, isInSequence: isInSequence).encoded()
        let page = KeyPage(try KeyPage.Request.Response(decoding: encoded)) { record, _ in record }
        return try #require(page)
    }

    private func text(of listing: KeyListing) -> String { String(decoding: listing.pieces.joined(), as: UTF8.self) }

    @Test func pagesInSequenceNeedNoCheck() throws {
        let listing = KeyListing()
        listing.add(try page(["a", ""]))
        listing.add(try page(["b"]))
        #expect(!listing.checkNextPage())
        #expect(listing.count == 3)
        #expect(text(of: listing) == "$1\r\na\r\n$0\r\n\r\n$1\r\nb\r\n")
    }

    @Test(arguments: [[], ["b"]]) func keysComeOnceAfterARestart(firstKeys: [String]) throws {
        let listing = KeyListing()
        listing.add(try page(["a", "b"]))
        listing.add(try page(firstKeys, isInSequence: false))
        listing.add(try page(["c", "a"]))
        while listing.checkNextPage() {}
        #expect(listing.count == 3)
        #expect(text(of: listing) == "$1\r\na\r\n$1\r\nb\r\n$1\r\nc\r\n")
    }

    @Test func aMalformedResponseIsNoPage() throws {
        let response = try KeyPage.Request.Response(decoding: [0x0A, 0x05, 0x0A] as [UInt8])
        let page = KeyPage(response) { record, _ in record }
        #expect(page == nil)
    }
}
