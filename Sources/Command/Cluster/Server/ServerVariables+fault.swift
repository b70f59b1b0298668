import ArgumentParser

extension ServerVariables {
    /// Returns why a server would refuse the options in an operator's environment files, or nil if it accepts them.
    /// - Parameter files: the `NAME=VALUE` entries of each file. Later files override earlier ones.
    static func fault(in files: [[String]]) -> String? {
        let options = files.flatMap { ServerVariables($0).options }
        do { _ = try ServerCommand.parse(options) } catch { return ServerCommand.message(for: error) }
        return nil
    }
}
