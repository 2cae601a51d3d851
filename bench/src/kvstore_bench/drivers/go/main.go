// Generates load with etcd's Go client, and checks every response and every watch event.
//
// It reads a plan as JSON from standard input, and writes JSON lines: one when the measurement
// begins, one every second, and one when the last response and the last watch event have arrived.
// The first wrong or failed response ends it with status 1 and a message on standard error.
// A plan for a failover is the exception: see failover.go.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	// Every key that the driver writes, watches or lists begins with this.
	prefix  = "/"
	timeout = 30 * time.Second
)

// plan is described by `Plan`, `Mix` and `Access` in go_client.py.
type plan struct {
	Endpoints   []string `json:"endpoints"`
	CA          string   `json:"ca"`
	Certificate string   `json:"certificate"`
	Key         string   `json:"key"`
	User        string   `json:"user"`
	Password    string   `json:"password"`

	Keys          []string `json:"keys"`
	Values        []string `json:"values"`
	Mix           mix      `json:"mix"`
	IsUntilFull   bool     `json:"is_until_full"`
	IsWatched     bool     `json:"is_watched"`
	InFlight      int      `json:"in_flight"`
	ArrivalsPerS  int      `json:"arrivals_per_s"`
	WarmUpS       float64  `json:"warm_up_s"`
	Seconds       float64  `json:"seconds"`
	CompactEveryS float64  `json:"compact_every_s"`
	LeaseTTLS     int64    `json:"lease_ttl_s"`
	Seed          uint64   `json:"seed"`

	Failover *failover `json:"failover"`
}

func main() {
	log.SetFlags(0)
	var p plan
	decoder := json.NewDecoder(os.Stdin)
	decoder.DisallowUnknownFields()
	must("reading the plan", decoder.Decode(&p))
	if p.Failover != nil {
		p.Failover.run(&p)
		return
	}

	store := newStore(&p, p.connect(p.User, p.Endpoints...))
	var members []*clientv3.Client
	for _, endpoint := range p.Endpoints {
		members = append(members, p.connect(p.User, endpoint))
	}
	var watchers []*watcher
	if p.IsUntilFull {
		must("filling the quota", store.exhaust())
	} else {
		must("fill", store.fill(fillInFlight, new(meter)))
		if p.IsWatched {
			for _, member := range members {
				watchers = append(watchers, watch(member, store.revision()))
			}
		}
		p.measure(store, watchers)
	}
	for number, member := range members {
		must("final state of "+p.Endpoints[number], store.verify(member, watchers))
	}
}

// measure runs the loop with its background work. The measurement lasts until the watchers have
// caught up, so that a store gains nothing by putting off their events.
func (p *plan) measure(store *store, watchers []*watcher) {
	var background chores
	if p.Mix.Events > 0 {
		must("lease grant", store.grantLease())
		background.every(seconds(float64(p.LeaseTTLS)/3), "lease grant", store.grantLease)
	}
	if p.CompactEveryS > 0 {
		administrator := store.client
		if p.User != "" {
			administrator = p.connect("root", p.Endpoints...)
		}
		background.every(seconds(p.CompactEveryS), "compaction", store.compactor(administrator))
	}

	first := time.Now()
	begin := first.Add(seconds(p.WarmUpS))
	end := begin.Add(seconds(p.Seconds))
	meter := new(meter)
	background.Go(func() { meter.reportBetween(begin, end) })
	request := func(due time.Time) {
		must("request", store.request(due))
		if !due.Before(begin) {
			meter.add(time.Since(due))
		}
	}
	if p.ArrivalsPerS > 0 {
		openLoop(first, end, p.ArrivalsPerS, request)
	} else {
		closedLoop(end, p.InFlight, request)
	}
	background.stop()
	must("last write", store.markEnd())
	for _, watcher := range watchers {
		must(watcher.name, watcher.wait(store.digest.Load()))
	}
	meter.finish()
}

// connect returns a client that spreads its requests over the endpoints.
func (p *plan) connect(user string, endpoints ...string) *clientv3.Client {
	files := transport.TLSInfo{TrustedCAFile: p.CA, CertFile: p.Certificate, KeyFile: p.Key}
	tls, err := files.ClientConfig()
	must("reading the certificates", err)
	config := clientv3.Config{
		Endpoints: endpoints, TLS: tls, DialTimeout: timeout, Logger: zap.NewNop(),
	}
	if user != "" {
		config.Username, config.Password = user, p.Password
	}
	client, err := clientv3.New(config)
	must(fmt.Sprint("connecting to ", endpoints), err)
	return client
}

func withTimeout(from time.Time) (context.Context, context.CancelFunc) {
	return context.WithDeadline(context.Background(), from.Add(timeout))
}

func seconds(count float64) time.Duration {
	return time.Duration(count * float64(time.Second))
}

func must(what string, err error) {
	if err != nil {
		log.Fatalf("%s: %v", what, err)
	}
}
