package main

import (
	"fmt"
	"math"
	"slices"
	"sort"

	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
)

// A write that timed out may take effect at any later time, or never. etcd's search tries every
// order of the dozens that faults leave open, which can take more than 20 GB.
//
// withTimeoutsPlaced returns the history with only those that had an effect according to the log,
// each starting shortly before it, and a transaction with the revision that the log gives it. That
// is only stricter: it removes possible orders, and adds none.
func (h history) withTimeoutsPlaced() history {
	reports := slices.Clone(h.Reports)
	var open, placed report.ClientReport
	called, deleted, lastClient := map[int64]int64{}, map[int64]bool{}, 0 // the maps are by revision
	for i, r := range h.Reports {
		reports[i].KeyValue = nil
		for _, operation := range r.KeyValue {
			request, response := operation.Input.(model.EtcdRequest), operation.Output.(model.MaybeEtcdResponse)
			lastClient = max(lastClient, operation.ClientId)
			if response.Error != "" && signature(request) != "" {
				open.KeyValue = append(open.KeyValue, operation)
				continue
			}
			reports[i].KeyValue = append(reports[i].KeyValue, operation)
			if response.Txn != nil {
				called[response.Revision] = max(called[response.Revision], operation.Call)
				for _, result := range response.Txn.Results {
					deleted[response.Revision] = deleted[response.Revision] || result.Deleted > 0
				}
			}
		}
	}
	sort.Slice(open.KeyValue, func(i, j int) bool { return open.KeyValue[i].Call < open.KeyValue[j].Call })
	candidates := map[string][]int{} // the earliest first, which can explain whatever a later one can
	for i, operation := range open.KeyValue {
		key := signature(operation.Input.(model.EtcdRequest))
		candidates[key] = append(candidates[key], i)
	}

	state, err := model.NewReplay(h.Persisted).StateForRevision(1)
	must(err)
	var persisted []model.EtcdRequest
	var notBefore int64 // the last call of a request that saw an earlier revision
	for _, request := range h.Persisted {
		before, key := state, signature(request)
		state, _ = state.Step(request)
		if key != "" && state.Equal(before) {
			continue // etcd would take the entry for that of another delete of the same key
		}
		persisted = append(persisted, request)
		notBefore = max(notBefore, called[state.Revision-1])
		isAcknowledged := request.Type == model.Txn && deleted[state.Revision] // puts are unique
		if len(candidates[key]) == 0 || isAcknowledged {
			continue
		}
		operation := open.KeyValue[candidates[key][0]]
		candidates[key] = candidates[key][1:]
		lastClient++ // the requests of one client must not overlap
		operation.ClientId, operation.Call = lastClient, max(operation.Call, notBefore)
		operation.Return = math.MaxInt64
		if request.Type == model.Txn {
			operation.Output = model.MaybeEtcdResponse{Persisted: true, PersistedRevision: state.Revision}
		}
		placed.KeyValue = append(placed.KeyValue, operation)
	}
	return history{append(reports, placed), persisted, h.Config}
}

// signature is the same for a request and its log entry. It is empty for those that are left to etcd.
func signature(request model.EtcdRequest) string {
	switch request.Type {
	case model.Txn:
		text := fmt.Sprint(request.Txn.Conditions)
		for _, operation := range request.Txn.AllOperations() {
			text += fmt.Sprint(operation.Put.Key, operation.Put.Value, operation.Delete)
		}
		return text
	case model.LeaseGrant:
		return fmt.Sprint("grant ", request.LeaseGrant.LeaseID)
	case model.LeaseRevoke:
		return fmt.Sprint("revoke ", request.LeaseRevoke.LeaseID)
	}
	return ""
}
