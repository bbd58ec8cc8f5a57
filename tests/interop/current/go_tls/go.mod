module interop

go 1.27

require github.com/apache/iotdb-client-go/v2 v2.0.10

// This is the version that the client asks for, so its users get it too.
require github.com/apache/thrift v0.24.0 // indirect
