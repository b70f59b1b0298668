internal import CGRPCProto
internal import CProtobufC
internal import KVWire

/// `grpc.reflection.v1.ServerReflection` and its older version, whose messages are the same. It describes the services
/// to tools that have no stubs.
enum Reflection {
    private struct File {
        var name: String
        /// The full names of its messages, enumerations, services and methods.
        var symbols: Set<String>
        /// The file's encoded `FileDescriptorProto`.
        var descriptor: [UInt8]
    }

    /// The files of the descriptor set that `scripts/generate.sh` makes.
    private static let files: [File] = PackageResources.services_protoset.withUnsafeBytes { bytes in
        unpack(bytes, by: standard__files__unpack) { set in
            UnsafeBufferPointer(start: set.file, count: set.n_file).compactMap { file in
                unpack(file.view, by: standard__file_descriptor__unpack) {
                    File(name: String(cString: $0.name), symbols: symbols(of: $0), descriptor: Array(file.view))
                }
            }
        } ?? []
    }

    private static func symbols(of file: Standard__FileDescriptor) -> Set<String> {
        func elements<Element>(_ start: UnsafeMutablePointer<UnsafeMutablePointer<Element>?>?, _ count: Int)
            -> [Element]
        {
            UnsafeBufferPointer(start: start, count: count).compactMap { $0?.pointee }
        }
        var symbols: Set<String> = []
        func add(_ name: UnsafePointer<CChar>, with parts: [Standard__Named] = []) {
            let name = String(cString: file.package) + "." + String(cString: name)
            symbols.formUnion([name] + parts.map { name + "." + String(cString: $0.name) })
        }
        for type in elements(file.message_type, file.n_message_type) {
            add(
                type.name,
                with: elements(type.nested_type, type.n_nested_type) + elements(type.enum_type, type.n_enum_type)
            )
        }
        for type in elements(file.enum_type, file.n_enum_type) { add(type.name) }
        for service in elements(file.service, file.n_service) {
            add(service.name, with: elements(service.method, service.n_method))
        }
        return symbols
    }

    /// The `ServerReflectionResponse` to a `ServerReflectionRequest`.
    static func answer(_ request: UnsafeRawBufferPointer) -> [UInt8] {
        let question = unpack(request, by: standard__reflection_request__unpack) { question in
            (
                listsServices: question.list_services != nil,
                name: (question.file_by_filename ?? question.file_containing_symbol).map { String(cString: $0) }
            )
        }
        let name = question?.name ?? ""
        let builder = MessageBuilder()
        let answer = builder.make(standard__reflection_response__init)
        if question != nil { answer.pointee.original_request = ProtobufCBinaryData(viewing: request) }
        if question?.listsServices == true {
            let list = builder.make(standard__services__init)
            (list.pointee.n_service, list.pointee.service) = builder.list(Endpoint.services) { name in
                let service = builder.make(standard__named__init)
                service.pointee.name = builder.text(name)
                return service
            }
            answer.pointee.list_services_response = list
        } else if let file = files.first(where: { $0.name == name || $0.symbols.contains(name) }) {
            let list = builder.make(standard__files__init)
            (list.pointee.n_file, list.pointee.file) = builder.numbers([builder.bytes(file.descriptor)])
            answer.pointee.file_descriptor_response = list
        } else {
            let error = builder.make(standard__status__init)
            error.pointee.code = Int32(StatusCode.notFound.rawValue)
            error.pointee.message = builder.text(
                "this server has no file or symbol '\(name)'"
            )
            answer.pointee.error_response = error
        }
        return builder.pack(answer)
    }
}
