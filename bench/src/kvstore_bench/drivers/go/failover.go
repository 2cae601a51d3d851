package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// failover is a load that goes on after errors, and leaves the checks to its caller. Its plan and
// its output are described in failover/history.py.
type failover struct {
	Prefix       string  `json:"prefix"`
	RequestsPerS int     `json:"requests_per_s"`
	TimeoutS     float64 `json:"timeout_s"`
	Holders      int     `json:"holders"`
	LeaseTTLS    int64   `json:"lease_ttl_s"`

	mutex      sync.Mutex
	requests   []map[string]any
	lostLeases []float64
}

func (f *failover) run(p *plan) {
	f.requests, f.lostLeases = []map[string]any{}, []float64{}
	client := p.connect(p.User, p.Endpoints...)
	ctx, stop := context.WithCancel(context.Background())
	var running, watching sync.WaitGroup
	watches := make([][][2]any, f.Holders)
	for number := range f.Holders {
		// A client has one stream for all its leases, so each holder needs its own.
		holder := p.connect(p.User, p.Endpoints...)
		running.Go(func() { f.hold(ctx, holder) })
		watching.Go(func() { watches[number] = f.watch(holder) })
	}
	write(map[string]any{})
	go func() {
		_, err := io.Copy(io.Discard, os.Stdin)
		must("waiting for the end", err)
		stop()
	}()
	ticks := time.Tick(time.Second / time.Duration(f.RequestsPerS))
	for number := 0; ctx.Err() == nil; number++ {
		running.Go(func() { f.request(client, number) })
		<-ticks
	}
	running.Wait()
	last, cancel := withTimeout(time.Now())
	defer cancel()
	_, err := client.Put(last, f.Prefix+"end", "")
	must("last write", err)
	watching.Wait()
	write(map[string]any{"requests": f.requests, "watches": watches, "lost_leases": f.lostLeases})
}

func (f *failover) request(client *clientv3.Client, number int) {
	ctx, cancel := context.WithTimeout(context.Background(), seconds(f.TimeoutS))
	defer cancel()
	record := map[string]any{"sent_at": unixSeconds()}
	// Not every third, or the round robin would send all reads to one member.
	if number%4 == 3 {
		if response, err := client.Get(ctx, f.Prefix); err != nil {
			record["error"] = err.Error()
		} else {
			record["revision"] = response.Header.Revision
		}
	} else {
		key := fmt.Sprint(f.Prefix, number)
		record["key"] = key
		if response, err := client.Put(ctx, key, key); err != nil {
			record["error"] = err.Error()
		} else {
			record["revision"] = response.Header.Revision
		}
	}
	record["ended_at"] = unixSeconds()
	f.mutex.Lock()
	defer f.mutex.Unlock()
	f.requests = append(f.requests, record)
}

// hold keeps a lease alive, and takes a new one whenever it is lost.
func (f *failover) hold(ctx context.Context, client *clientv3.Client) {
	for ctx.Err() == nil {
		granted, err := client.Grant(ctx, f.LeaseTTLS)
		if err != nil {
			time.Sleep(100 * time.Millisecond)
			continue
		}
		renewals, err := client.KeepAlive(ctx, granted.ID)
		must("keep-alive", err)
		for range renewals {
		}
		if ctx.Err() == nil {
			f.mutex.Lock()
			f.lostLeases = append(f.lostLeases, unixSeconds())
			f.mutex.Unlock()
		}
	}
}

// watch returns the key and the revision of each event, up to the last write.
func (f *failover) watch(client *clientv3.Client) (events [][2]any) {
	for next := int64(1); ; time.Sleep(100 * time.Millisecond) {
		// The client gives up a watch whose token a restarted member has forgotten.
		ctx, cancel := context.WithCancel(context.Background())
		for response := range client.Watch(ctx, f.Prefix, clientv3.WithPrefix(), clientv3.WithRev(next)) {
			for _, event := range response.Events {
				events = append(events, [2]any{string(event.Kv.Key), event.Kv.ModRevision})
				next = event.Kv.ModRevision + 1
				if string(event.Kv.Key) == f.Prefix+"end" {
					cancel()
					return events
				}
			}
		}
		cancel()
	}
}

func unixSeconds() float64 {
	return float64(time.Now().UnixMicro()) / 1e6
}
