package import KVRegistry

/// The registry that the option `--registry` names: `etcd://HOST:PORT,HOST:PORT/PREFIX`, or a directory.
package func openRegistry(_ option: String) throws(RegistryError) -> any Registry {
    option.hasPrefix(EtcdAddress.scheme) ? EtcdRegistry(try EtcdAddress(option)) : try DirectoryRegistry(path: option)
}
