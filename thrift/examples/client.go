// A client for a cluster, made with Apache Thrift. Copy this file into your program. docs/thrift.md explains it.
// A Client or an Admin has one connection, so give each goroutine its own.
package main

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"slices"
	"time"

	admin "example/iotdb_cluster_admin"
	cluster "example/iotdb_cluster_rpc"
	rpc "example/iotdb_service_rpc"

	"github.com/apache/thrift/lib/go/thrift"
)

const (
	callTimeout = 30 * time.Second
	retryTime   = 2 * time.Minute
	pause       = 500 * time.Millisecond
	pageRows    = 10000
	statementID = 1 // Any number will do, because each query is read to its end, which closes it.

	success        = 200
	OutcomeUnknown = 701
	agree          = -1
	askAgain       = -10
)

// noEffect has the status codes that say that nothing was done, and that another attempt may succeed.
var noEffect = []int32{201, 601, 700, 702, 704}

// ClusterError is the error of a call. Code is the status code, or 0 if there is none.
type ClusterError struct {
	Code    int32
	Message string
}

func (e *ClusterError) Error() string { return e.Message }

func check(status *rpc.TSStatus) error {
	if code := status.StatusType.Code; code != success {
		return &ClusterError{code, fmt.Sprintf("%d: %s", code, status.StatusType.Message)}
	}
	return nil
}

// classified gives an error its status code. A broken connection leaves the outcome of its call unknown.
func classified(err error) *ClusterError {
	if known, ok := errors.AsType[*ClusterError](err); ok {
		return known
	}
	failure := &ClusterError{OutcomeUnknown, err.Error()}
	if refusal, ok := err.(thrift.TException); ok && refusal.TExceptionType() == thrift.TExceptionTypeApplication {
		if _, err := fmt.Sscan(failure.Message, &failure.Code); err != nil {
			failure.Code = 0
		}
	}
	return failure
}

// tlsConfig returns nil unless the environment names a certificate authority.
func tlsConfig() (*tls.Config, error) {
	caFile, certFile, keyFile := os.Getenv("IOTDB_CA_FILE"), os.Getenv("IOTDB_CERT_FILE"), os.Getenv("IOTDB_KEY_FILE")
	if caFile == "" {
		return nil, nil
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	authority, err := os.ReadFile(caFile)
	if err != nil {
		return nil, err
	}
	if !config.RootCAs.AppendCertsFromPEM(authority) {
		return nil, fmt.Errorf("%s has no certificate", caFile)
	}
	if certFile == "" {
		return config, nil
	}
	if keyFile == "" {
		return nil, errors.New("IOTDB_CERT_FILE needs IOTDB_KEY_FILE")
	}
	own, err := tls.LoadX509KeyPair(certFile, keyFile)
	config.Certificates = []tls.Certificate{own}
	return config, err
}

// failover is a connection to one of several nodes. After a failure, it moves on to the next node.
type failover struct {
	addresses    []string
	greet        func(context.Context) error
	transport    thrift.TTransport
	connection   thrift.TClient
	failures     int
	wasConnected bool
}

func (f *failover) Close() {
	if f.transport != nil {
		f.transport.Close()
		f.transport = nil
	}
}

func (f *failover) nextNode() {
	f.Close()
	f.failures++
}

func (f *failover) connect(ctx context.Context) error {
	secure, err := tlsConfig()
	if err != nil {
		return &ClusterError{0, err.Error()}
	}
	address := f.addresses[f.failures%len(f.addresses)]
	config := &thrift.TConfiguration{ConnectTimeout: callTimeout, SocketTimeout: callTimeout, TLSConfig: secure}
	var socket thrift.TTransport = thrift.NewTSocketConf(address, config)
	if secure != nil {
		socket = thrift.NewTSSLSocketConf(address, config)
	}
	f.transport = thrift.NewTFramedTransportConf(socket, config)
	protocol := thrift.NewTBinaryProtocolConf(f.transport, config)
	f.connection = thrift.NewTStandardClient(protocol, protocol)
	if err := f.transport.Open(); err != nil {
		return err
	}
	return f.greet(ctx)
}

// retry makes a call until it succeeds. If it may have taken effect, it is made again only if it isRepeatable.
func (f *failover) retry(ctx context.Context, isRepeatable bool, call func(context.Context) error) error {
	deadline := time.Now().Add(retryTime)
	// While a context has time left, the library reads on after a timeout, even from a node that is dead.
	timeless := context.WithoutCancel(ctx)
	for {
		var err error
		if f.transport == nil {
			err = f.connect(timeless)
		}
		wasSent := err == nil
		if wasSent {
			f.wasConnected = true
			if err = call(timeless); err == nil {
				return nil
			}
		}
		failure := classified(err)
		isUnknown := failure.Code == OutcomeUnknown
		isTransient := isUnknown || slices.Contains(noEffect, failure.Code)
		if isTransient || !wasSent {
			f.nextNode()
		}
		// If no node has ever responded, the addresses or the certificates are probably wrong.
		isHopeless := isUnknown && !f.wasConnected && f.failures >= len(f.addresses)
		isUnsafe := isUnknown && wasSent && !isRepeatable
		if !isTransient || isHopeless || isUnsafe || time.Now().After(deadline) || ctx.Err() != nil {
			return failure
		}
		time.Sleep(pause)
	}
}

// Client writes and queries through client ports.
type Client struct {
	failover
	service *rpc.TSIServiceClient
	session int64
}

// NewClient takes addresses of the form host:port.
func NewClient(addresses []string, user, password string) *Client {
	c := &Client{failover: failover{addresses: addresses}}
	c.greet = func(ctx context.Context) error {
		c.service = rpc.NewTSIServiceClient(c.connection)
		opened, err := c.service.OpenSession(ctx, &rpc.TSOpenSessionReq{
			Username: &user, Password: &password, Configuration: map[string]string{"sql": "current"},
		})
		if err != nil {
			return err
		}
		c.session = opened.GetSessionId()
		return check(opened.Status)
	}
	return c
}

// Column is a column of a tablet. Values is a slice of bool, int32, int64, float32, float64 or string.
type Column struct {
	Name   string
	Values any
}

// Insert writes a tablet, in which each column has a value for each time. Writing it twice does no harm.
func (c *Client) Insert(ctx context.Context, device string, times []int64, columns ...Column) error {
	request := &rpc.TSBatchInsertionReq{DeviceId: device, Size: int32(len(times)), Timestamps: pack(nil, times)}
	for _, column := range columns {
		types := []string{"[]bool", "[]int32", "[]int64", "[]float32", "[]float64", "[]string"}
		number := slices.Index(types, fmt.Sprintf("%T", column.Values))
		if number < 0 {
			return fmt.Errorf("the values of %s are a %T, and not one of %v", column.Name, column.Values, types)
		}
		request.Measurements = append(request.Measurements, column.Name)
		request.Types = append(request.Types, int32(number))
		request.Values = pack(request.Values, column.Values)
	}
	return c.retry(ctx, true, func(ctx context.Context) error {
		request.SessionId = c.session
		response, err := c.service.InsertBatch(ctx, request)
		if err != nil {
			return err
		}
		return check(response.Status)
	})
}

func pack(data []byte, values any) []byte {
	texts, areTexts := values.([]string)
	if !areTexts {
		data, _ = binary.Append(data, binary.BigEndian, values) // It fails only for other types.
	}
	for _, text := range texts {
		data = append(binary.BigEndian.AppendUint32(data, uint32(len(text))), text...)
	}
	return data
}

// Result has all rows of a query. A null is nil.
type Result struct {
	Columns []string
	Rows    [][]any
}

// Query runs a query. After a failure, it starts again on another node.
func (c *Client) Query(ctx context.Context, statement string) (result Result, err error) {
	err = c.retry(ctx, true, func(ctx context.Context) error { return c.read(ctx, statement, &result) })
	return result, err
}

// Execute runs a statement that is not a query. After OutcomeUnknown, it may or may not have taken effect.
func (c *Client) Execute(ctx context.Context, statement string) error {
	return c.retry(ctx, false, func(ctx context.Context) error {
		request := &rpc.TSExecuteStatementReq{SessionId: c.session, Statement: statement, StatementId: statementID}
		response, err := c.service.ExecuteStatement(ctx, request)
		if err != nil {
			return err
		}
		return check(response.Status)
	})
}

func (c *Client) read(ctx context.Context, statement string, result *Result) error {
	first, err := c.service.ExecuteQueryStatement(ctx, &rpc.TSExecuteStatementReq{
		SessionId: c.session, Statement: statement, StatementId: statementID, FetchSize: thrift.Int32Ptr(pageRows),
	})
	if err != nil {
		return err
	}
	if err := check(first.Status); err != nil {
		return err
	}
	if first.IsSetNonAlignQueryDataSet() {
		return &ClusterError{0, "this client does not read the results of DISABLE ALIGN"}
	}
	columns, rows := first.Columns, [][]any{}
	if !first.GetIgnoreTimeStamp() {
		columns = append([]string{"Time"}, columns...)
	}
	for page := first.QueryDataSet; page != nil; {
		rows = append(rows, rowsOf(first, page)...)
		more, err := c.service.FetchResults(ctx, &rpc.TSFetchResultsReq{
			SessionId: c.session, Statement: statement, FetchSize: pageRows, QueryId: first.GetQueryId(), IsAlign: true,
		})
		if err != nil {
			return err
		}
		if err := check(more.Status); err != nil {
			return err
		}
		if page = more.QueryDataSet; !more.HasResultSet {
			break
		}
	}
	*result = Result{columns, rows}
	return nil
}

func rowsOf(first *rpc.TSExecuteStatementResp, page *rpc.TSQueryDataSet) [][]any {
	rows := make([][]any, len(page.Time)/8)
	if !first.GetIgnoreTimeStamp() {
		times := bytes.NewBuffer(page.Time)
		for row := range rows {
			rows[row] = []any{unpack("INT64", times)}
		}
	}
	// A page has the values of a repeated column only once.
	places := map[string]int{}
	for column, label := range first.Columns {
		if _, isRepeated := places[label]; !isRepeated {
			places[label] = len(places)
		}
		values, bitmap := bytes.NewBuffer(page.ValueList[places[label]]), page.BitmapList[places[label]]
		for row := range rows {
			// A null has a 0 in the bitmap, and no bytes among the values.
			var cell any
			if bitmap[row/8]&(0x80>>(row%8)) != 0 {
				cell = unpack(first.DataTypeList[column], values)
			}
			rows[row] = append(rows[row], cell)
		}
	}
	return rows
}

func unpack(dataType string, data *bytes.Buffer) any {
	switch dataType {
	case "BOOLEAN":
		return data.Next(1)[0] == 1
	case "INT32":
		return int32(binary.BigEndian.Uint32(data.Next(4)))
	case "INT64":
		return int64(binary.BigEndian.Uint64(data.Next(8)))
	case "FLOAT":
		return math.Float32frombits(binary.BigEndian.Uint32(data.Next(4)))
	case "DOUBLE":
		return math.Float64frombits(binary.BigEndian.Uint64(data.Next(8)))
	default:
		return string(data.Next(int(binary.BigEndian.Uint32(data.Next(4)))))
	}
}

// Admin watches and changes a cluster through meta ports.
type Admin struct {
	failover
	service *admin.AdminServiceClient
}

// NewAdmin takes addresses of the form host:port. It proves that it knows the secret, if the environment has one.
func NewAdmin(addresses []string) *Admin {
	a := &Admin{failover: failover{addresses: addresses}}
	a.greet = func(ctx context.Context) error {
		a.service = admin.NewAdminServiceClient(a.connection)
		secret := os.Getenv("IOTDB_CLUSTER_SECRET")
		if secret == "" {
			return nil
		}
		ours := make([]byte, 32)
		rand.Read(ours)
		theirs, err := a.service.Hello(ctx, &admin.HelloRequest{Nonce: ours})
		if err != nil {
			return err
		}
		proof := hmac.New(sha256.New, []byte(secret))
		fmt.Fprintf(proof, "caller\x00%x\x00%x\x00", ours, theirs.Nonce)
		return a.service.Prove(ctx, proof.Sum(nil))
	}
	return a
}

// Status returns the nodes and the health of the cluster.
func (a *Admin) Status(ctx context.Context) (status *admin.ClusterStatus, err error) {
	err = a.retry(ctx, true, func(ctx context.Context) (err error) {
		status, err = a.service.ClusterStatus(ctx)
		return err
	})
	return status, err
}

// WaitUntilJoined waits until a new node with this meta port has all its data.
func (a *Admin) WaitUntilJoined(ctx context.Context, address string) error {
	return a.waitFor(ctx, func(status *admin.ClusterStatus) (bool, error) {
		return status.ChangesComplete && len(nodesAt(status, address)) > 0, nil
	})
}

// RemoveNode removes the node with this meta port, and waits until its machine can be switched off.
func (a *Admin) RemoveNode(ctx context.Context, address string) error {
	var node *cluster.Node
	result := int64(askAgain)
	return a.waitFor(ctx, func(status *admin.ClusterStatus) (bool, error) {
		nodes := nodesAt(status, address)
		if node == nil {
			if len(nodes) != 1 {
				return false, fmt.Errorf("the cluster has %d nodes at %s", len(nodes), address)
			}
			node = nodes[0]
		}
		switch {
		case !slices.ContainsFunc(nodes, node.Equals):
			return status.ChangesComplete, nil
		case result == agree:
			return false, nil
		case result != askAgain:
			// A refusal counts only now, because it is also the result if an earlier attempt has removed the node.
			return false, fmt.Errorf("removeNode has returned %d; with -9, too few nodes would remain", result)
		}
		// The identifier makes this repeatable: the call never removes a later node with the same address.
		return false, a.retry(ctx, true, func(ctx context.Context) (err error) {
			result, err = a.service.RemoveNode(ctx, node)
			return err
		})
	})
}

// waitFor waits for a status that a quorum has confirmed, and that meets the condition.
func (a *Admin) waitFor(ctx context.Context, condition func(*admin.ClusterStatus) (bool, error)) error {
	for ctx.Err() == nil {
		status, err := a.Status(ctx)
		if err != nil {
			return err
		}
		if !status.HasQuorum {
			a.nextNode()
		} else if isMet, err := condition(status); isMet || err != nil {
			return err
		}
		time.Sleep(pause)
	}
	return fmt.Errorf("the change is not complete yet; the problems in the cluster's status say why: %w", ctx.Err())
}

func nodesAt(status *admin.ClusterStatus, address string) (nodes []*cluster.Node) {
	for _, member := range status.Nodes {
		if net.JoinHostPort(member.Node.IP, fmt.Sprint(member.Node.MetaPort)) == address {
			nodes = append(nodes, member.Node)
		}
	}
	return nodes
}
