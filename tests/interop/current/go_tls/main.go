// The official Go client with TLS, which it has since 2.0.10. Arguments: HOST PORT CA_FILE CERT_FILE KEY_FILE.
package main

import (
	"fmt"
	"os"

	"github.com/apache/iotdb-client-go/v2/client"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	session := client.NewSession(&client.Config{
		Host: os.Args[1], Port: os.Args[2], UserName: "root", Password: "root",
		TLSConfig: &client.TLSConfig{CAFile: os.Args[3], CertFile: os.Args[4], KeyFile: os.Args[5]},
	})
	check(session.Open(false, 0))
	check(session.InsertRecord("root.tls.go", []string{"v"}, []client.TSDataType{client.INT32}, []any{int32(7)}, 1))
	found, err := session.ExecuteQueryStatement("select v from root.tls.go", nil)
	check(err)
	_, err = found.Next()
	check(err)
	value, err := found.GetInt("root.tls.go.v")
	check(err)
	if value != 7 {
		panic(value)
	}
	check(session.Close())
	fmt.Println("done")
}
