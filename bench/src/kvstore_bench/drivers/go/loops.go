package main

import (
	"encoding/json"
	"os"
	"sync"
	"syscall"
	"time"
)

// inFlightMax is kube-apiserver's default limit. Without one, the queue of an overloaded store
// would grow until its requests time out.
const inFlightMax = 600

// openLoop starts requests at a fixed rate, up to inFlightMax at once. Each gets the time at which
// it was due, so a stall counts toward the latency of every request that it delayed.
func openLoop(first, end time.Time, perSecond int, request func(due time.Time)) {
	var running sync.WaitGroup
	slots := make(chan struct{}, inFlightMax)
	for number := 0; ; number++ {
		due := first.Add(time.Duration(number) * time.Second / time.Duration(perSecond))
		if !due.Before(end) {
			break
		}
		time.Sleep(time.Until(due))
		slots <- struct{}{}
		running.Go(func() {
			request(due)
			<-slots
		})
	}
	running.Wait()
}

// closedLoop keeps a fixed number of requests in flight.
func closedLoop(end time.Time, inFlight int, request func(due time.Time)) {
	var running sync.WaitGroup
	for range inFlight {
		running.Go(func() {
			for now := time.Now(); now.Before(end); now = time.Now() {
				request(now)
			}
		})
	}
	running.Wait()
}

// chores is the work that runs beside a loop.
type chores struct {
	sync.WaitGroup
	stops []chan struct{}
}

func (c *chores) every(interval time.Duration, what string, work func() error) {
	stop := make(chan struct{})
	c.stops = append(c.stops, stop)
	c.Go(func() {
		for ticks := time.Tick(interval); ; {
			select {
			case <-stop:
				return
			case <-ticks:
				must(what, work())
			}
		}
	})
}

// stop waits for the work that has begun, and begins no more.
func (c *chores) stop() {
	for _, stop := range c.stops {
		close(stop)
	}
	c.Wait()
}

// meter collects latencies, and writes those since its last report to standard output.
type meter struct {
	mutex  sync.Mutex
	tookUs []int64
	since  time.Time
	cpuS   float64
}

func (m *meter) add(took time.Duration) {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	m.tookUs = append(m.tookUs, took.Microseconds())
}

func (m *meter) begin() {
	m.since, m.cpuS = time.Now(), cpuSeconds()
	write(map[string]any{})
}

// reportBetween begins the measurement, and reports every second of it but the last.
func (m *meter) reportBetween(begin, end time.Time) {
	time.Sleep(time.Until(begin))
	m.begin()
	m.since = begin
	for next := begin.Add(time.Second); next.Before(end); next = next.Add(time.Second) {
		time.Sleep(time.Until(next))
		m.report(false)
	}
}

func (m *meter) finish() {
	m.report(true)
}

func (m *meter) report(isLast bool) {
	m.mutex.Lock()
	tookUs := append([]int64{}, m.tookUs...)
	m.tookUs = m.tookUs[:0]
	m.mutex.Unlock()
	now, cpuS := time.Now(), cpuSeconds()
	write(map[string]any{
		"took_us": tookUs, "seconds": now.Sub(m.since).Seconds(), "driver_cpu_s": cpuS - m.cpuS,
		"is_last": isLast,
	})
	m.since, m.cpuS = now, cpuS
}

func write(line map[string]any) {
	must("writing a report", json.NewEncoder(os.Stdout).Encode(line))
}

func cpuSeconds() float64 {
	var usage syscall.Rusage
	must("getrusage", syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()).Seconds()
}
