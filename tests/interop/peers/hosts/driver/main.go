// Command driver is the client side of the tests with several hosts. It uses etcd's own Go client.
//
//	driver check     sends etcd's robustness traffic, and validates the history with etcd's model
//	driver validate  validates a history again that check has saved
//	driver probe     sends a light, steady load, and records every request
//	driver put       writes a number of values
//
// check and probe print "ready" once they run, and stop when standard input closes. The last line
// that a command prints is its result, as JSON.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// output is read by the caller. etcd's validators print their diffs to os.Stdout, which is redirected.
var output = os.Stdout

func main() {
	os.Stdout = os.Stderr
	commands := map[string]func([]string){"check": check, "validate": revalidate, "probe": probe, "put": put}
	if len(os.Args) < 2 || commands[os.Args[1]] == nil {
		fmt.Fprintln(os.Stderr, "usage: driver check|validate|probe|put [flags]")
		os.Exit(2)
	}
	commands[os.Args[1]](os.Args[2:])
}

func must(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(2)
	}
}

func connect(endpoints ...string) *clientv3.Client {
	c, err := clientv3.New(clientv3.Config{
		Endpoints:            endpoints,
		Logger:               zap.NewNop(),
		DialKeepAliveTime:    10 * time.Second,
		DialKeepAliveTimeout: 3 * time.Second,
	})
	must(err)
	return c
}

// untilInputCloses returns a context that ends when standard input closes.
func untilInputCloses() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer cancel()
		_, err := io.Copy(io.Discard, os.Stdin)
		must(err)
	}()
	return ctx
}

func emit(result any) { must(json.NewEncoder(output).Encode(result)) }

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
