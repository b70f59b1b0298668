// CSerialTests has no interface. Linking it makes a plain `swift test` run one test at a time.
