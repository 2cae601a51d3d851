package main

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestAStallQueuesRequestsAndCountsTowardTheirLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var early, all meter
		first := time.Now()
		resumed := first.Add(2 * time.Second)
		openLoop(first, first.Add(time.Second), 1000, func(due time.Time) {
			if time.Now().Before(resumed) {
				early.add(0)
			}
			time.Sleep(time.Until(resumed))
			all.add(time.Since(due))
		})
		if len(early.tookUs) != inFlightMax || len(all.tookUs) != 1000 {
			t.Errorf("%d of %d requests were sent during the stall", len(early.tookUs), len(all.tookUs))
		}
		if least := slices.Min(all.tookUs); least != 1_001_000 {
			t.Errorf("the last request took %d µs", least)
		}
	})
}
