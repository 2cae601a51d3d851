package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
	"golang.org/x/time/rate"
)

const (
	requestsPerSecond = 300
	settleTimeout     = time.Minute // for each step between the end of the traffic and the validation
)

var mixes = map[string]traffic.Traffic{
	"etcd":       traffic.EtcdPutDeleteLease,
	"put":        traffic.EtcdPut,
	"delete":     traffic.EtcdDelete,
	"kubernetes": traffic.Kubernetes,
}

type checkResult struct {
	Succeeded int `json:"succeeded"`
	Failed    int `json:"failed"`
	Watches   int `json:"watches"`
	Events    int `json:"events"`
	Snapshots int `json:"snapshots"`
	// Each is "Success", or what is wrong.
	Verdicts map[string]string `json:"verdicts"`
	// For each injected error, whether the validation reported it.
	Controls map[string]bool `json:"controls"`
}

// A workload is etcd's robustness traffic against one cluster.
type workload struct {
	logger            *zap.Logger
	endpoints         []string
	mix               traffic.Traffic
	compactEvery      time.Duration
	defragmentEvery   time.Duration
	ids               identity.Provider
	callers, watchers *client.ClientSet
}

// check sends traffic to an empty cluster, which must be healthy again when standard input closes.
// It prints "collected" when it no longer needs the members.
func check(args []string) {
	flags := flag.NewFlagSet("check", flag.ExitOnError)
	list := flags.String("endpoints", "", "all client URLs")
	directories := flags.String("data-dirs", "", "of all members")
	isEtcd := flags.Bool("etcd", false, "the members are etcd's")
	mixName := flags.String("traffic", "etcd", "etcd, put, delete or kubernetes")
	compactEvery := flags.Duration("compact-every", 200*time.Millisecond, "between compactions")
	defragmentEvery := flags.Duration("defragment-every", 0, "between defragmentations; 0: never")
	withControls := flags.Bool("controls", false, "also validate the history with injected errors")
	historyFile := flags.String("history", "history.json", "where the history is saved")
	flags.Parse(args)
	if mixes[*mixName] == nil {
		must(fmt.Errorf("unknown traffic %q", *mixName))
	}
	logger := newLogger()
	traffic.RequestTimeout = 300 * time.Millisecond

	ids, base := identity.NewIDProvider(), time.Now()
	w := workload{
		logger: logger, endpoints: strings.Split(*list, ","), mix: mixes[*mixName],
		compactEvery: *compactEvery, defragmentEvery: *defragmentEvery,
		ids: ids, callers: client.NewSet(ids, base), watchers: client.NewSet(ids, base),
	}
	result := checkResult{Verdicts: map[string]string{}, Controls: map[string]bool{}}
	reports := w.run(&result)
	var persisted []model.EtcdRequest
	var err error
	if *isEtcd {
		persisted, err = report.PersistedRequests(logger, strings.Split(*directories, ","))
	} else {
		persisted, result.Snapshots, err = kvstoreRequests(strings.Split(*directories, ","))
	}
	must(err)
	fmt.Fprintln(output, "collected")

	h := history{reports, persisted, validate.Config{ExpectRevisionUnique: w.mix.ExpectUniqueRevision()}}
	result.count(reports)
	h.save(*historyFile) // first, because the search may run out of memory
	verdict := h.validate(logger)
	maps.Copy(result.Verdicts, verdicts(verdict))
	if verdict.Error() == nil && *withControls {
		// In this order: watches are not validated once linearization has failed.
		result.Controls["lost event"] = loseEvent(reports) && h.validate(logger).Watch.Status == validate.Failure
		result.Controls["stale read"] = makeReadStale(reports) && h.validate(logger).Linearization.Status == validate.Failure
	}
	emit(result)
}

// run returns what all clients saw, and adds the verdicts that need the running cluster.
func (w workload) run(result *checkResult) []report.ClientReport {
	ctx := context.Background()
	must(traffic.CheckEmptyDatabaseAtStart(ctx, w.logger, w.endpoints, w.callers))
	watching, stopWatching := context.WithCancel(ctx)
	defer stopWatching()
	lastRevision, watched := make(chan int64, 1), make(chan error, 1)
	go func() {
		watched <- client.CollectClusterWatchEvents(watching, client.CollectClusterWatchEventsParam{
			Lg: w.logger, Endpoints: w.endpoints, MaxRevisionChan: lastRevision, ClientSet: w.watchers,
		})
	}()
	w.sendTraffic(ctx)
	w.writeLastKey(ctx)

	reports := w.callers.Reports()
	revision := report.OperationsMaxRevision(reports)
	lastRevision <- revision
	var err error
	select {
	case err = <-watched:
	case <-time.After(settleTimeout):
		err = errors.New("a member's watch did not reach the last revision")
		stopWatching()
	}
	result.Verdicts["watch progress"] = validate.ResultFromError(err).String()
	result.Verdicts["hashes"] = validate.ResultFromError(w.compareHashes(ctx, revision)).String()
	return slices.Concat(reports, w.watchers.Reports())
}

func (w workload) sendTraffic(ctx context.Context) {
	var group sync.WaitGroup
	finish := untilInputCloses().Done()
	limiter := rate.NewLimiter(requestsPerSecond, 100)
	keys, objects := traffic.NewKeyStore(10, "key"), traffic.NewKubernetesStorage()
	must(traffic.SimulateKeyValueTraffic(ctx, &group, &traffic.KeyValueHigh, w.endpoints, w.callers, w.mix, traffic.RunTrafficLoopParam{
		QPSLimiter: limiter, IDs: w.ids, KeyStore: keys, Storage: objects, Finish: finish,
		LeaseIDStorage:                     identity.NewLeaseIDStorage(),
		NonUniqueRequestConcurrencyLimiter: traffic.NewConcurrencyLimiter(3),
	}))
	must(traffic.SimulateWatchTraffic(ctx, &group, &traffic.WatchDefault, w.endpoints, w.callers, w.mix, traffic.RunWatchLoopParam{
		Config: traffic.WatchDefault, QPSLimiter: limiter, KeyStore: keys, Storage: objects, Finish: finish, Logger: w.logger,
	}))
	must(traffic.SimulateCompactionTraffic(ctx, &group, nil, w.endpoints, w.callers, w.mix, traffic.RunCompactLoopParam{
		Period: w.compactEvery, Finish: finish,
	}))
	if w.defragmentEvery > 0 {
		group.Go(func() { w.defragment(finish) })
	}
	fmt.Fprintln(output, "ready")
	group.Wait()
}

// defragment defragments each member. Errors are expected: members are being killed and cut off.
func (w workload) defragment(finish <-chan struct{}) {
	c := connect(w.endpoints...)
	defer c.Close()
	for i := 0; ; i++ {
		select {
		case <-finish:
			return
		case <-time.After(w.defragmentEvery):
		}
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		c.Defragment(ctx, w.endpoints[i%len(w.endpoints)])
		cancel()
	}
}

// writeLastKey ends the history with a write that succeeded, as the validation requires.
func (w workload) writeLastKey(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	time.Sleep(time.Second) // for requests whose clients have timed out
	c, err := w.callers.NewClient(w.endpoints)
	must(err)
	for {
		if _, err = c.Put(ctx, "tombstone", fmt.Sprint(w.ids.NewRequestID())); err == nil {
			return
		}
		if ctx.Err() != nil {
			must(fmt.Errorf("the cluster takes no write after the faults: %w", err))
		}
		time.Sleep(200 * time.Millisecond)
	}
}

func (w workload) compareHashes(ctx context.Context, revision int64) error {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	c := connect(w.endpoints...)
	defer c.Close()
	seen := map[string]bool{}
	for _, endpoint := range w.endpoints {
		hash, err := c.HashKV(ctx, endpoint, revision)
		if err != nil {
			return err
		}
		seen[fmt.Sprintf("hash %d, compacted at %d", hash.Hash, hash.CompactRevision)] = true
	}
	if len(seen) != 1 {
		return fmt.Errorf("members differ: %v", seen)
	}
	return nil
}

func (result *checkResult) count(reports []report.ClientReport) {
	for _, r := range reports {
		for _, operation := range r.KeyValue {
			if operation.Output.(model.MaybeEtcdResponse).Error == "" {
				result.Succeeded++
			} else {
				result.Failed++
			}
		}
		result.Watches += len(r.Watch)
		result.Events += r.WatchEventCount()
	}
}
