package main

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const probeKey = "probe"

// A request's times are seconds since the probe started.
type request struct {
	Start float64 `json:"start"`
	End   float64 `json:"end"`
	Error string  `json:"error"`
}

// probe puts and reads one key at a fixed rate, through clients that know all endpoints, and
// watches it on each member.
func probe(args []string) {
	flags := flag.NewFlagSet("probe", flag.ExitOnError)
	list := flags.String("endpoints", "", "all client URLs")
	interval := flags.Duration("interval", 70*time.Millisecond, "between two puts, and between two reads")
	timeout := flags.Duration("timeout", 5*time.Second, "of one request")
	flags.Parse(args)
	endpoints := strings.Split(*list, ",")
	running := untilInputCloses()

	// With one client, round robin would send all puts to some members and all reads to others.
	writer, reader := connect(endpoints...), connect(endpoints...)
	setup, cancel := context.WithTimeout(running, 30*time.Second)
	defer cancel()
	first, err := connect(endpoints[0]).Put(setup, probeKey, "") // others may not serve yet
	must(err)
	var events, gaps atomic.Int64
	for _, endpoint := range endpoints {
		go watch(running, connect(endpoint), first.Header.Revision, &events, &gaps)
	}
	fmt.Fprintln(output, "ready")

	var lock sync.Mutex
	var group sync.WaitGroup
	var puts, reads []request
	began := time.Now()
	send := func(c *clientv3.Client, operation clientv3.Op, record *[]request) {
		ctx, cancel := context.WithTimeout(context.Background(), *timeout)
		defer cancel()
		start := time.Since(began).Seconds()
		_, err := c.Do(ctx, operation)
		end := time.Since(began).Seconds()
		lock.Lock()
		defer lock.Unlock()
		*record = append(*record, request{start, end, errorText(err)})
	}
	for ticker := time.NewTicker(*interval); running.Err() == nil; <-ticker.C {
		group.Go(func() { send(writer, clientv3.OpPut(probeKey, "value"), &puts) })
		group.Go(func() { send(reader, clientv3.OpGet(probeKey), &reads) })
	}
	group.Wait()
	emit(map[string]any{"puts": puts, "reads": reads, "events": events.Load(), "watch_gaps": gaps.Load()})
}

// watch counts the probe key's events, and those that do not follow the one before. Like
// Kubernetes' watches, it requires a leader and resumes where it ended.
func watch(running context.Context, c *clientv3.Client, revision int64, events, gaps *atomic.Int64) {
	version := int64(0)
	for ; running.Err() == nil; time.Sleep(200 * time.Millisecond) {
		ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(running))
		for response := range c.Watch(ctx, probeKey, clientv3.WithRev(revision)) {
			for _, event := range response.Events {
				events.Add(1)
				if event.Kv.Version != version+1 {
					gaps.Add(1)
				}
				version, revision = event.Kv.Version, event.Kv.ModRevision+1
			}
		}
		cancel()
	}
}

// put writes random values to different keys, and reports the errors.
func put(args []string) {
	flags := flag.NewFlagSet("put", flag.ExitOnError)
	list := flags.String("endpoints", "", "client URLs")
	count := flags.Int64("count", 1, "of values")
	size := flags.Int("size", 100, "bytes of a value")
	inFlight := flags.Int("in-flight", 1, "concurrent requests")
	timeout := flags.Duration("timeout", 10*time.Second, "of one request")
	flags.Parse(args)
	c := connect(strings.Split(*list, ",")...)
	value := make([]byte, *size)
	rand.Read(value)

	var lock sync.Mutex
	var group sync.WaitGroup
	var started atomic.Int64
	failures := []string{}
	for range *inFlight {
		group.Go(func() {
			for number := started.Add(1); number <= *count; number = started.Add(1) {
				ctx, cancel := context.WithTimeout(context.Background(), *timeout)
				_, err := c.Put(ctx, fmt.Sprintf("values/%07d", number), string(value))
				cancel()
				if err != nil {
					lock.Lock()
					failures = append(failures, err.Error())
					lock.Unlock()
				}
			}
		})
	}
	group.Wait()
	emit(map[string]any{"errors": failures})
}
