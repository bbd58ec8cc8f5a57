// Judges a history of reads and writes with Porcupine: checker HISTORY.json DIRECTORY
//
// It prints the verdict of each register as JSON: "Ok", "Illegal", or "Unknown" after a timeout. For each register
// that is not linearizable, DIRECTORY gets a page that shows its operations.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/anishathalye/porcupine"
)

const timeout = 2 * time.Minute

// An operation has the fields of Operation in ../history.py.
type operation struct {
	Client   int    `json:"client"`
	Register string `json:"register"`
	Method   string `json:"method"`
	IsWrite  bool   `json:"is_write"`
	Value    int64  `json:"value"`
	CalledNs int64  `json:"called_ns"`
	EndedNs  int64  `json:"ended_ns"`
}

// A register holds 0 until it is written. A read returns the value of the last write.
var register = porcupine.Model{
	Init: func() any { return int64(0) },
	Step: func(state, input, _ any) (bool, any) {
		op := input.(operation)
		if op.IsWrite {
			return true, op.Value
		}
		return op.Value == state.(int64), state
	},
	DescribeOperation: func(input, _ any) string {
		op := input.(operation)
		return fmt.Sprintf("%s %d", op.Method, op.Value)
	},
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: checker HISTORY.json DIRECTORY")
	}
	verdicts := map[string]porcupine.CheckResult{}
	for name, history := range readHistories(os.Args[1]) {
		verdict, details := porcupine.CheckOperationsVerbose(register, history, timeout)
		verdicts[name] = verdict
		if verdict == porcupine.Illegal {
			check(porcupine.VisualizePath(register, details, filepath.Join(os.Args[2], name+".html")))
		}
	}
	check(json.NewEncoder(os.Stdout).Encode(verdicts))
}

// A history is linearizable if that of each register is, so they are judged one by one.
func readHistories(file string) map[string][]porcupine.Operation {
	data, err := os.ReadFile(file)
	check(err)
	var operations []operation
	check(json.Unmarshal(data, &operations))
	histories := map[string][]porcupine.Operation{}
	for _, op := range operations {
		timed := porcupine.Operation{ClientId: op.Client, Input: op, Call: op.CalledNs, Return: op.EndedNs}
		histories[op.Register] = append(histories[op.Register], timed)
	}
	return histories
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
