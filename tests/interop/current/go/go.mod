module interop

go 1.27

require github.com/apache/iotdb-client-go v1.3.7

// This is the version that the client asks for, so its users get it too.
require github.com/apache/thrift v0.15.0 // indirect
