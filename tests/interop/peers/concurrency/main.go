// Uses etcd's `concurrency` package, for tests in which it competes with our recipes.
//
//	concurrency ENDPOINTS hold KIND NAME               acquire, print "held", release at the end of the input
//	concurrency ENDPOINTS contend KIND NAME FILE COUNT acquire COUNT times, and log each turn to FILE
//	concurrency ENDPOINTS observe NAME                 print the value of each leader
//	concurrency ENDPOINTS transfer PREFIX COUNT        run COUNT transactions of the STM
//
// KIND is "lock" or "election". While it leads, `hold` proclaims each line of its input.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const (
	who      = "go"
	turnTime = 5 * time.Millisecond
)

var ctx = context.Background()

func main() {
	client := must(clientv3.New(clientv3.Config{Endpoints: strings.Split(os.Args[1], ",")}))
	defer client.Close()
	session := must(concurrency.NewSession(client))
	defer session.Close()

	switch arguments := os.Args[3:]; os.Args[2] {
	case "hold":
		hold(newClaim(session, arguments[0], arguments[1]))
	case "contend":
		contend(newClaim(session, arguments[0], arguments[1]), arguments[2], must(strconv.Atoi(arguments[3])))
	case "observe":
		for leader := range concurrency.NewElection(session, arguments[0]).Observe(ctx) {
			fmt.Println(string(leader.Kvs[0].Value))
		}
	case "transfer":
		transfer(client, arguments[0], must(strconv.Atoi(arguments[1])))
	default:
		log.Fatalf("unknown command %q", os.Args[2])
	}
}

// A claim is a mutex, or a candidate in an election.
type claim struct {
	acquire  func(context.Context) error
	release  func(context.Context) error
	proclaim func(context.Context, string) error
	token    func() int64
}

func newClaim(session *concurrency.Session, kind, name string) claim {
	if kind == "election" {
		election := concurrency.NewElection(session, name)
		campaign := func(ctx context.Context) error { return election.Campaign(ctx, who) }
		return claim{campaign, election.Resign, election.Proclaim, election.Rev}
	}
	mutex := concurrency.NewMutex(session, name)
	token := func() int64 { return must(session.Client().Get(ctx, mutex.Key())).Kvs[0].CreateRevision }
	return claim{acquire: mutex.Lock, release: mutex.Unlock, token: token}
}

func hold(claim claim) {
	check(claim.acquire(ctx))
	fmt.Println("held")
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		check(claim.proclaim(ctx, input.Text()))
	}
	check(claim.release(ctx))
}

func contend(claim claim, path string, count int) {
	file := must(os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0))
	defer file.Close()
	for range count {
		check(claim.acquire(ctx))
		must(fmt.Fprintln(file, "enter", who, claim.token()))
		time.Sleep(turnTime)
		must(fmt.Fprintln(file, "leave", who))
		check(claim.release(ctx))
	}
}

// transfer moves one unit from PREFIXa to PREFIXb, and increments PREFIXcount.
func transfer(client *clientv3.Client, prefix string, count int) {
	for range count {
		must(concurrency.NewSTM(client, func(stm concurrency.STM) error {
			for key, change := range map[string]int{"a": -1, "b": 1, "count": 1} {
				value := must(strconv.Atoi(stm.Get(prefix + key)))
				stm.Put(prefix+key, strconv.Itoa(value+change))
			}
			return nil
		}))
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
