// Uses client.go. docs/thrift.md explains the commands and the environment variables.
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"strconv"
	"strings"
	"time"
)

const usage = `usage: example sql HOSTS CLIENT_PORT [ROUNDS]
       example query|execute HOSTS CLIENT_PORT STATEMENT
       example status HOSTS META_PORT
       example wait-for|remove HOSTS META_PORT NODE_IP NODE_META_PORT`

const (
	device  = "root.example.go"
	startMs = 1700000000000
)

func exitOn(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func show(result Result, err error) {
	exitOn(err)
	for _, row := range result.Rows {
		var cells []string
		for _, cell := range row {
			cells = append(cells, fmt.Sprint(cmp.Or[any](cell, "null")))
		}
		fmt.Println(strings.Join(cells, "\t"))
	}
}

func writeAndRead(ctx context.Context, client *Client, now int64) {
	exitOn(client.Insert(ctx, device, []int64{now, now + 1},
		Column{"running", []bool{true, false}},
		Column{"strokes", []int32{7, -8}},
		Column{"energy", []int64{1<<53 + 1, -1}},
		Column{"pressure", []float32{1.5, -0.25}},
		Column{"temperature", []float64{21.5, -3.125}},
		Column{"note", []string{"21.5 °C", ""}},
	))
	// A tablet has no nulls, so a row with fewer values needs a tablet of its own.
	exitOn(client.Insert(ctx, device, []int64{now + 2}, Column{"temperature", []float64{22}}))
	const query = "SELECT running, strokes, energy, pressure, temperature, note FROM %s WHERE time >= %d AND time <= %d"
	show(client.Query(ctx, fmt.Sprintf(query, device, now, now+2)))
}

func main() {
	log.SetFlags(0)
	if len(os.Args) < 4 {
		log.Fatal(usage)
	}
	command, args := os.Args[1], os.Args[4:]
	var addresses []string
	for host := range strings.SplitSeq(os.Args[2], ",") {
		addresses = append(addresses, net.JoinHostPort(host, os.Args[3]))
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
	defer cancel()
	client, cluster := NewClient(addresses, "root", cmp.Or(os.Getenv("IOTDB_PASSWORD"), "root")), NewAdmin(addresses)
	defer client.Close()
	defer cluster.Close()

	switch {
	case command == "sql":
		rounds, err := strconv.ParseInt(append(args, "1")[0], 10, 64)
		exitOn(err)
		for second := range rounds {
			writeAndRead(ctx, client, startMs+1000*second)
		}
	case command == "query" && len(args) == 1:
		show(client.Query(ctx, args[0]))
	case command == "execute" && len(args) == 1:
		exitOn(client.Execute(ctx, args[0]))
	case command == "status":
		status, err := cluster.Status(ctx)
		exitOn(err)
		for _, member := range status.Nodes {
			fmt.Printf("%s:%d %s\n", member.Node.IP, member.Node.MetaPort, member.State)
		}
		for _, problem := range status.Problems {
			fmt.Printf("%s: %s\n", problem.Name, problem.Advice)
		}
	case command == "wait-for" && len(args) == 2:
		exitOn(cluster.WaitUntilJoined(ctx, net.JoinHostPort(args[0], args[1])))
		fmt.Printf("%s:%s has joined\n", args[0], args[1])
	case command == "remove" && len(args) == 2:
		exitOn(cluster.RemoveNode(ctx, net.JoinHostPort(args[0], args[1])))
		fmt.Printf("%s:%s is removed\n", args[0], args[1])
	default:
		log.Fatal(usage)
	}
}
