package main

import (
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
)

// Controls inject an error into a valid history: a validation that passes everything proves nothing.
// Each returns whether its error was applicable.

// loseEvent removes the events of a response from the middle of a watch.
func loseEvent(reports []report.ClientReport) bool {
	for _, r := range reports {
		for _, watch := range r.Watch {
			if n := len(watch.Responses); n > 20 && len(watch.Responses[n/2].Events) > 0 {
				watch.Responses[n/2].Events = nil
				return true
			}
		}
	}
	return false
}

// makeReadStale gives a read the older response that its client once got to the same request.
func makeReadStale(reports []report.ClientReport) bool {
	for _, r := range reports {
		first := map[model.RangeRequest]model.MaybeEtcdResponse{}
		seen := int64(0) // the highest revision that this client has seen
		for i, operation := range r.KeyValue {
			request, response := operation.Input.(model.EtcdRequest), operation.Output.(model.MaybeEtcdResponse)
			if request.Type != model.Range || request.Range.Revision != 0 || response.Error != "" {
				continue
			}
			if old, ok := first[*request.Range]; !ok {
				first[*request.Range] = response
			} else if old.Revision < seen {
				r.KeyValue[i].Output = old
				return true
			}
			seen = response.Revision
		}
	}
	return false
}
