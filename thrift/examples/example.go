// Calls a cluster with Apache Thrift for Go. docs/thrift.md explains the commands and the environment variables.
package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"log"
	"math"
	"net"
	"os"
	"strconv"
	"time"

	extension "example/iotdb_cluster_extension"
	cluster "example/iotdb_cluster_rpc"
	rpc "example/iotdb_service_rpc"

	"github.com/apache/thrift/lib/go/thrift"
)

const usage = `usage: example sql HOST CLIENT_PORT
       example series HOST META_PORT
       example remove HOST META_PORT NODE_IP NODE_META_PORT`

const (
	device     = "root.example.go"
	pageRows   = 1000
	typeDouble = 4
	agree      = -1
	askAgain   = -10
)

var (
	ctx      = context.Background()
	rows     = map[int64]string{1700000000000: "21.5", 1700000001000: "-3.25", 1700000002000: "0.125"}
	refusals = map[int64]string{-3: "the cluster has no such node", -9: "too few nodes would remain"}
)

// connect opens a connection. The clients of all services can send their calls over it.
func connect(host, port string) (thrift.TClient, thrift.TTransport) {
	address := net.JoinHostPort(host, port)
	config := &thrift.TConfiguration{ConnectTimeout: 30 * time.Second, SocketTimeout: 30 * time.Second}
	var socket thrift.TTransport = thrift.NewTSocketConf(address, config)
	if caFile := os.Getenv("IOTDB_CA_FILE"); caFile != "" {
		config.TLSConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		if !config.TLSConfig.RootCAs.AppendCertsFromPEM(must(os.ReadFile(caFile))) {
			log.Fatalf("%s has no certificate", caFile)
		}
		if certFile := os.Getenv("IOTDB_CERT_FILE"); certFile != "" {
			keyFile := os.Getenv("IOTDB_KEY_FILE")
			if keyFile == "" {
				log.Fatal("IOTDB_CERT_FILE needs IOTDB_KEY_FILE")
			}
			own := must(tls.LoadX509KeyPair(certFile, keyFile))
			config.TLSConfig.Certificates = []tls.Certificate{own}
		}
		socket = thrift.NewTSSLSocketConf(address, config)
	}
	transport := thrift.NewTFramedTransportConf(socket, config)
	exitOn(transport.Open())
	protocol := thrift.NewTBinaryProtocolConf(transport, config)
	return thrift.NewTStandardClient(protocol, protocol), transport
}

// connectWithSecret connects to a meta or data port, and proves that we know the cluster's secret.
func connectWithSecret(host, port string) (thrift.TClient, thrift.TTransport) {
	connection, transport := connect(host, port)
	if secret := os.Getenv("IOTDB_CLUSTER_SECRET"); secret != "" {
		// Both ports have the same hello and prove.
		greeter := extension.NewMetaExtensionClient(connection)
		ours := make([]byte, 32)
		rand.Read(ours)
		theirs := must(greeter.Hello(ctx, &extension.HelloRequest{Nonce: ours})).Nonce
		proof := hmac.New(sha256.New, []byte(secret))
		fmt.Fprintf(proof, "caller\x00%x\x00%x\x00", ours, theirs)
		exitOn(greeter.Prove(ctx, proof.Sum(nil)))
	}
	return connection, transport
}

// sql writes rows through the client port, and reads them back.
func sql(host, port string) {
	connection, transport := connect(host, port)
	defer transport.Close()
	client := rpc.NewTSIServiceClient(connection)
	password := cmp.Or(os.Getenv("IOTDB_PASSWORD"), "root")
	opened := must(client.OpenSession(ctx, &rpc.TSOpenSessionReq{Username: new("root"), Password: &password}))
	check(opened.Status)
	session := opened.GetSessionId()
	for timestamp, value := range rows {
		check(must(client.Insert(ctx, &rpc.TSInsertReq{
			SessionId: session, DeviceId: device, Timestamp: timestamp,
			Measurements: []string{"temperature"}, Values: []string{value},
		})))
	}

	query := "SELECT temperature FROM " + device
	first := must(client.ExecuteQueryStatement(ctx, &rpc.TSExecuteStatementReq{
		SessionId: session, Statement: query, FetchSize: thrift.Int32Ptr(pageRows),
		StatementId: must(client.RequestStatementId(ctx, session)),
	}))
	check(first.Status)
	for page := first.QueryDataSet; ; {
		// A single column has a value in every row. With more columns, BitmapList says which rows have one.
		for at := 0; at < len(page.Time); at += 8 {
			printPoint(page.Time[at:], page.ValueList[0][at:])
		}
		more := must(client.FetchResults(ctx, &rpc.TSFetchResultsReq{
			SessionId: session, Statement: query, FetchSize: pageRows, QueryId: first.GetQueryId(), IsAlign: true,
		}))
		check(more.Status)
		if !more.HasResultSet {
			break
		}
		page = more.QueryDataSet
	}
	check(must(client.CloseSession(ctx, &rpc.TSCloseSessionReq{SessionId: session})))
}

// headers returns the nodes in a partition table. Each is the header of one data group.
func headers(table []byte) (nodes []*cluster.Node) {
	rest := bytes.NewBuffer(table)
	i32 := func() int32 { return int32(binary.BigEndian.Uint32(rest.Next(4))) }
	i32() // the number of slots
	for range i32() {
		ip := string(rest.Next(int(i32())))
		nodes = append(nodes, &cluster.Node{IP: ip, MetaPort: i32(), NodeIdentifier: i32(), DataPort: i32()})
		rest.Next(4 * int(i32())) // the node's slots
	}
	return nodes
}

// series reads the same points through TSDataService, from the data group that has them.
func series(host, port string) {
	connection, transport := connectWithSecret(host, port)
	defer transport.Close()
	meta := cluster.NewTSMetaServiceClient(connection)
	node := must(meta.CheckAlive(ctx))
	// Adding a member changes nothing, and returns the partition table.
	added := must(meta.AddNode(ctx, node))
	if added.RespNum != agree {
		log.Fatalf("the node is not in a cluster yet: %d", added.RespNum)
	}
	queryID := time.Now().UnixNano()
	for _, header := range headers(added.PartitionTableBytes) {
		connection, transport := connectWithSecret(header.IP, fmt.Sprint(header.DataPort))
		data := cluster.NewTSDataServiceClient(connection)
		for _, path := range must(data.GetAllPaths(ctx, header, "root.*.go.temperature")) {
			reader := must(data.QuerySingleSeries(ctx, &cluster.SingleSeriesQueryRequest{
				Path: path, QueryId: queryID, Requester: node, Header: header, DataTypeOrdinal: typeDouble,
			}))
			for {
				batch := must(data.FetchSingleSeries(ctx, header, reader))
				if len(batch) == 0 {
					break
				}
				// The pairs follow their count and their type.
				for at := 5; at < len(batch); at += 16 {
					printPoint(batch[at:], batch[at+8:])
				}
			}
		}
		exitOn(data.EndQuery(ctx, header, node, queryID))
		transport.Close()
	}
}

// remove removes a node. Its address is enough to name it.
func remove(host, port, ip, metaPort string) {
	connection, transport := connectWithSecret(host, port)
	defer transport.Close()
	meta := cluster.NewTSMetaServiceClient(connection)
	node := &cluster.Node{IP: ip, MetaPort: int32(must(strconv.ParseUint(metaPort, 10, 16)))}
	result := int64(askAgain)
	for result == askAgain {
		result = must(meta.RemoveNode(ctx, node))
	}
	if result != agree {
		log.Fatalf("not removed: %s", refusals[result])
	}
	fmt.Printf("%s:%s is leaving\n", ip, metaPort)
}

func printPoint(timestamp, value []byte) {
	fmt.Println(int64(binary.BigEndian.Uint64(timestamp)), math.Float64frombits(binary.BigEndian.Uint64(value)))
}

func check(status *rpc.TSStatus) {
	if status.StatusType.Code != 200 {
		log.Fatalf("%d: %s", status.StatusType.Code, status.StatusType.Message)
	}
}

func must[T any](result T, err error) T {
	exitOn(err)
	return result
}

func exitOn(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	log.SetFlags(0)
	switch args := os.Args[1:]; {
	case len(args) == 3 && args[0] == "sql":
		sql(args[1], args[2])
	case len(args) == 3 && args[0] == "series":
		series(args[1], args[2])
	case len(args) == 5 && args[0] == "remove":
		remove(args[1], args[2], args[3], args[4])
	default:
		log.Fatal(usage)
	}
}
