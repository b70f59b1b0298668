module shop

go 1.19

require shardkv v0.0.0

replace shardkv => ../../clients/go
